//! The path and query at which a login ends. Providers limit the length of `state`, so a long one is kept in a cookie.

use super::PREFIX;
use super::session::{SplitCookie, set_cookie};
use crate::codec::Request;
use crate::message::cookie::{OIDC_PREFIX, cookies};
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::worker::sessions::SessionKey;

const STATE_BYTES_MAX: usize = 1024;
/// Such a path fits into `COOKIE_BYTES_MAX` when it is encrypted.
const PATH_BYTES_MAX: usize = 5000;
/// For all unfinished logins of a browser. Many load balancers accept only 8 KiB of cookies.
const COOKIE_BYTES_MAX: usize = 7000;
const COOKIE_PARTS_MAX: usize = 2;

/// `path` if a login can return to it, or else the rule's prefix.
pub(super) fn return_path<'a>(context: &RequestContext<'a>, path: &'a str) -> &'a str {
    let is_path = path.starts_with('/') && !path.starts_with(PREFIX) && !path.contains(char::is_control);
    if is_path { shortened(context, path, PATH_BYTES_MAX) } else { context.entry.prefix().as_str() }
}

/// The part of a return path that fits into `state`.
pub(super) fn for_state<'a>(context: &RequestContext<'a>, path: &'a str) -> &'a str {
    shortened(context, path, STATE_BYTES_MAX)
}

fn shortened<'a>(context: &RequestContext<'a>, path: &'a str, bytes_max: usize) -> &'a str {
    let without_query = path.split('?').next().unwrap_or_default();
    [path, without_query].into_iter().find(|it| it.len() <= bytes_max).unwrap_or(context.entry.prefix().as_str())
}

/// The long return path of one login.
pub(super) struct ReturnCookie(SplitCookie);

impl ReturnCookie {
    pub(super) fn of_login(nonce: &str) -> ReturnCookie {
        ReturnCookie(SplitCookie { name: name_prefix() + nonce, path: "/", parts_max: COOKIE_PARTS_MAX })
    }

    /// Removes the cookies of other logins if there is no space for all.
    pub(super) fn set(
        &self,
        request: &Request<'_>,
        reply: &mut LocalReply,
        key: &SessionKey,
        path: &str,
        seconds: u64,
    ) {
        let (sealed, prefix) = (key.seal(&self.0.name, &path), name_prefix());
        let others = || cookies(request).filter(|(name, _)| name.starts_with(prefix.as_bytes()));
        if others().map(|(_, value)| value.len()).sum::<usize>() + sealed.len() > COOKIE_BYTES_MAX {
            others().for_each(|(name, _)| set_cookie(reply, &String::from_utf8_lossy(name), "", "/", 0));
        }
        if self.0.fits(&sealed) {
            self.0.set(request, reply, &sealed, seconds);
        }
    }

    pub(super) fn read(&self, request: &Request<'_>, key: &SessionKey) -> Option<String> {
        key.open(&self.0.name, &self.0.read(request)?)
    }

    pub(super) fn remove(&self, request: &Request<'_>, reply: &mut LocalReply) {
        self.0.remove(request, reply);
    }
}

fn name_prefix() -> String {
    format!("{OIDC_PREFIX}return-")
}
