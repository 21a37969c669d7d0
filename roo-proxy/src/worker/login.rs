//! Ends the open responses and tunnels of a session that is revoked.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, interval_at};

use super::sessions::{OidcUser, Sessions};

/// How often an idle stream checks. A busy one does so before it moves any data.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// What a revocation can name of a session or a bearer token.
pub(crate) struct Login {
    issuer: String,
    subject: String,
    email: Option<String>,
    /// The IDs under which the session can be revoked.
    ids: Vec<String>,
    started: u64,
    /// The [version](Sessions::version) at which it was not revoked.
    pub(crate) version: u64,
}

impl Login {
    /// `None` if it is revoked. Read `version` before the credential is verified.
    pub(crate) fn new(
        sessions: &Sessions,
        version: u64,
        user: &OidcUser<'_>,
        ids: &[&str],
        started: u64,
    ) -> Option<Rc<Login>> {
        let (issuer, subject, email) = (user.issuer.into(), user.subject.into(), user.email.map(str::to_owned));
        let ids = ids.iter().copied().map(str::to_owned).collect();
        let login = Login { issuer, subject, email, ids, started, version };
        (!login.is_revoked(sessions)).then(|| Rc::new(login))
    }

    fn is_revoked(&self, sessions: &Sessions) -> bool {
        let user = OidcUser { issuer: &self.issuer, subject: &self.subject, email: self.email.as_deref() };
        let is_revoked = |id| sessions.is_revoked(&user, id, self.started);
        if self.ids.is_empty() { is_revoked(None) } else { self.ids.iter().any(|id| is_revoked(Some(id.as_str()))) }
    }
}

impl Sessions {
    /// Runs `stream` until it ends, or until `login` is revoked.
    pub(crate) fn until_revoked(
        &self,
        login: Option<Rc<Login>>,
        mut stream: impl Future<Output = ()> + Unpin,
    ) -> impl Future<Output = ()> + Unpin {
        let mut watched = login.map(|login| {
            Box::new((login.version, login, interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL)))
        });
        poll_fn(move |context| {
            if let Some((checked, login, timer)) = watched.as_deref_mut() {
                let version = self.version();
                if std::mem::replace(checked, version) != version && login.is_revoked(self) {
                    return Poll::Ready(());
                }
                while timer.poll_tick(context).is_ready() {}
            }
            Pin::new(&mut stream).poll(context)
        })
    }
}
