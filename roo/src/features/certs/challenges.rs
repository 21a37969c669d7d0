//! Answers to challenges: from the store to the proxy (RFC 8555, 8.3, and RFC 8737).

use roo_kv::Store;
use roo_proxy::{Control, Replies, Reply, TemporaryCertificate, TlsAnswer, TlsAnswers};
use roo_route::HostName;

use crate::process::essential;
use crate::store::keys;
use crate::store::mirror::Mirror;
use crate::store::served_challenges::ServedChallenges;

/// Keeps the proxy's answers as the store has them. Ends when the store does.
pub(super) fn publish(store: &Store, control: Control) {
    let served = ServedChallenges::start(store);
    http(&served, control.clone());
    temporary(store, control.clone());
    tls(&served, control);
}

fn http(served: &ServedChallenges, control: Control) {
    served.follow(
        keys::ANSWER_PREFIX,
        |token, entry| Some((format!("/.well-known/acme-challenge/{token}"), Reply::text(entry.value))),
        move |replies| control.set_replies(Replies::new(replies)),
    );
}

/// Tells the proxy which names may need the temporary certificate for a challenge that is redirected to HTTPS.
fn temporary(store: &Store, control: Control) {
    let key = roo_acme::temporary_certificate().and_then(|(chain, key)| roo_proxy::certified_key(&chain, &key).ok());
    let Some(key) = key else { return tracing::error!("cannot create the temporary certificate for http-01") };
    let [mut ordered, mut failed] =
        [keys::ORDER_PREFIX, keys::ATTEMPTS_PREFIX].map(|prefix| Mirror::new(store, prefix, |_, _, _| Some(())));
    essential::spawn(async move {
        while tokio::select! { is_open = ordered.update() => is_open, is_open = failed.update() => is_open } {
            let [ordered, failed] = [&ordered, &failed].map(|mirror| mirror.iter().map(|(name, ())| name));
            control.set_temporary_certificate(TemporaryCertificate::new(key.clone(), ordered, failed));
        }
    });
}

fn tls(served: &ServedChallenges, control: Control) {
    served.follow(
        keys::TLS_ANSWER_PREFIX,
        |name, entry| Some((HostName::parse(name).ok()?, shown(name, &entry.value)?)),
        move |answers| control.set_tls_answers(TlsAnswers::new(answers)),
    );
}

/// What this node shows for a key authorization, made here: nothing secret is in the store.
fn shown(name: &str, key_authorization: &[u8]) -> Option<TlsAnswer> {
    let text = String::from_utf8_lossy(key_authorization);
    let made = roo_acme::tls_alpn_certificate(name, &text)
        .map_err(|error| error.to_string())
        .and_then(|(chain, key)| TlsAnswer::from_pem(&chain, &key).map_err(|error| error.to_string()));
    made.inspect_err(|error| tracing::error!(name, error, "cannot create the certificate for a tls-alpn-01 challenge"))
        .ok()
}
