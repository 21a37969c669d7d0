//! Answers to challenges: from the store to the proxy (RFC 8555, 8.3, and RFC 8737).

use roo_kv::Store;
use roo_proxy::{Control, HostName, Replies, Reply, TlsAnswer, TlsAnswers};

use crate::store::keys;
use crate::store::mirror::Mirror;

/// Keeps the proxy's answers as the store has them. Ends when the store does.
pub(super) fn publish(store: &Store, control: Control) {
    http(store, control.clone());
    tls(store, control);
}

fn http(store: &Store, control: Control) {
    Mirror::new(store, keys::ANSWER_PREFIX, |token, _, entry| {
        Some((format!("/.well-known/acme-challenge/{token}"), Reply::text(entry.value)))
    })
    .spawn(move |replies| control.set_replies(Replies::new(replies.values().cloned())));
}

fn tls(store: &Store, control: Control) {
    Mirror::new(store, keys::TLS_ANSWER_PREFIX, |name, _, entry| {
        Some((HostName::parse(name).ok()?, shown(name, &entry.value)?))
    })
    .spawn(move |answers| control.set_tls_answers(TlsAnswers::new(answers.values().cloned())));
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
