//! Tokens of the API: made by people, kept in the store, and followed into memory on every node.
//!
//! A token is 256 random bits. The store holds its SHA-256 digest, sealed; looking a digest up takes no time from which
//! the token could be guessed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use roo_kv::{Entry, Expect, Key, PutOptions, Revision, SealError, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;

use super::hosts::Hosts;
use crate::api::{Rights, Scope};
use crate::model::Time;
use crate::model::access::Token;
use crate::store::loading::Loading;
use crate::store::mirror::Mirror;
use crate::store::vault::Vault;
use crate::store::{clock, keys};
use crate::task;

/// The form of the stored records.
const VERSION: u8 = 1;
/// What every token begins with, so that those who look for lost secrets know it.
const PREFIX: &str = "roo_";
const RANDOM_BYTES: usize = 32;
const NAME_CHARS_MAX: usize = 64;
/// The names that the audit log has for callers without a scoped token.
const RESERVED_NAMES: [&str; 3] = ["root", "open", "-"];
/// Prefixes in one token, reading and writing each.
const PREFIXES_MAX: usize = 64;
/// Between checks for tokens that have ended before their date.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a change waits for this node's own cache.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

type Digest = [u8; SHA256_OUTPUT_LEN];

/// What a token may do.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Grant {
    /// Keys that begin with one of these may be read.
    #[serde(default)]
    pub(crate) read: Vec<String>,
    /// Keys that begin with one of these may be written and deleted.
    #[serde(default)]
    pub(crate) write: Vec<String>,
    /// Their routes may be read and written.
    #[serde(default, skip_serializing_if = "Hosts::is_empty")]
    pub(crate) hosts: Hosts,
    /// Everything, also what concerns the node and the cluster.
    #[serde(default)]
    pub(crate) admin: bool,
    /// Certificates with their private keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) export: bool,
}

/// Why a token can't be made or removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TokenError {
    #[error(
        "`{name}` is not a valid token name: use 1 to {NAME_CHARS_MAX} letters, digits, dots, dashes and underscores"
    )]
    BadName { name: String },
    #[error("the audit log uses the name `{name}` for callers without a scoped token; choose another name")]
    ReservedName { name: String },
    #[error("a prefix has at most {} bytes, as a key does", roo_kv::KEY_BYTES_MAX)]
    LongPrefix,
    #[error("a token needs at least one permission: a host, a site, read, write, admin or export")]
    NoRight,
    #[error("a token has at most {PREFIXES_MAX} prefixes to read, as many to write, and as many hosts")]
    TooManyPrefixes,
    #[error("the token's TTL is too long")]
    BadTtl,
    #[error("a token called `{name}` already exists")]
    Exists { name: String },
    #[error("there is no token called `{name}`")]
    Unknown { name: String },
    #[error("cannot encrypt the token: {0}")]
    Seal(#[from] SealError),
    #[error(transparent)]
    Store(#[from] roo_kv::Error),
}

/// A record in the store. New fields need a default.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    version: u8,
    digest: String,
    grant: Grant,
    /// Seconds since 1970, as is the next.
    created: i64,
    expires: Option<i64>,
    #[serde(skip)]
    loaded: clock::Loaded,
}

impl Record {
    /// [`Self::expires`], unless a clock that was ahead has written that.
    fn end(&self) -> Option<i64> {
        self.expires.map(|expires| self.loaded.end(self.created, expires))
    }
}

#[derive(Debug)]
struct Known {
    name: String,
    record: Record,
    revision: Revision,
    rights: Rights,
}

/// All tokens, by digest. Replaced whole when one changes.
type Tokens = Arc<HashMap<Digest, Known>>;

/// The tokens as this node knows them.
#[derive(Clone)]
pub(crate) struct TokenBook {
    tokens: watch::Receiver<Tokens>,
}

impl TokenBook {
    /// Without any token.
    #[cfg(test)]
    pub(crate) fn empty() -> Self {
        Self { tokens: watch::channel(Tokens::default()).1 }
    }

    /// Keeps a book as the store has the tokens, until the store ends.
    pub(crate) fn follow(loading: &Loading, vault: Arc<Vault>) -> Self {
        let (sender, tokens) = watch::channel(Tokens::default());
        task::spawn(end_misdated(loading.store().clone(), vault.clone(), tokens.clone()));
        let decode = move |_: &str, key: &Key, entry: Entry| {
            let record = open(&vault, key, &entry.value)
                .inspect_err(|error| tracing::error!(%key, error, "cannot read a stored token; it grants no access"));
            Some((key.clone(), record.ok()?, entry.mod_revision))
        };
        Mirror::tracked(loading, "tokens", keys::TOKEN_PREFIX, decode).spawn(move |records| {
            let tokens = records.values().filter_map(|(key, record, revision)| known(key, record, *revision));
            sender.send_replace(Arc::new(tokens.collect()));
        });
        Self { tokens }
    }

    /// What the sender of `token` may do; `None` if it is none, or has expired.
    pub(crate) fn rights(&self, token: &str) -> Option<Rights> {
        self.rights_at(token, clock::now().as_second())
    }

    fn rights_at(&self, token: &str, now: i64) -> Option<Rights> {
        let tokens = self.tokens.borrow();
        let known = tokens.get(&digest_of(token))?;
        known.record.end().is_none_or(|expires| now < expires).then(|| known.rights.clone())
    }

    /// Waits until the token that was written at `revision` is accepted.
    pub(crate) async fn wait_added(&self, revision: Revision) {
        self.wait_for(|tokens| tokens.values().any(|known| known.revision >= revision)).await;
    }

    /// Waits until the token that was deleted at `revision` is refused.
    pub(crate) async fn wait_removed(&self, name: &str, revision: Revision) {
        self.wait_for(|tokens| !tokens.values().any(|known| known.name == name && known.revision < revision)).await;
    }

    async fn wait_for(&self, condition: impl FnMut(&Tokens) -> bool) {
        // The change is committed, so a node that lags still reports success.
        let _ = tokio::time::timeout(APPLY_TIMEOUT, self.tokens.clone().wait_for(condition)).await;
    }

    /// The tokens that expire, each with the time of its creation and of its end.
    pub(crate) fn lifetimes(&self) -> Vec<(String, Timestamp, Timestamp)> {
        let time = |second| Timestamp::from_second(second).ok();
        let lifetime =
            |Known { name, record, .. }: &Known| Some((name.clone(), time(record.created)?, time(record.expires?)?));
        self.tokens.borrow().values().filter_map(lifetime).collect()
    }

    /// One object per token, without anything that opens.
    pub(crate) fn rows(&self) -> Vec<Token> {
        let now = clock::now().as_second();
        let row = |Known { name, record, .. }: &Known| {
            let Grant { read, write, hosts, admin, export } = record.grant.clone();
            let hosts = hosts.as_slice().to_vec();
            let sites = sites_in(&read, &write);
            let state = if record.end().is_some_and(|expires| now >= expires) { "expired" } else { "valid" };
            let (created, expires) = (date(record.created), record.end().map(date));
            Token {
                name: name.clone(),
                hosts,
                sites,
                read,
                write,
                admin,
                export,
                created,
                expires,
                state: state.to_owned(),
            }
        };
        let mut rows: Vec<Token> = self.tokens.borrow().values().map(row).collect();
        rows.sort_by(|a, b| a.name.cmp(&b.name));
        rows
    }
}

/// The names of a token's sites. A site is stored as its prefix in both lists.
fn sites_in(read: &[String], write: &[String]) -> Vec<String> {
    let in_both = read.iter().filter(|prefix| write.contains(prefix));
    in_both.filter_map(|prefix| keys::site_of_prefix(prefix)).map(|site| site.to_string()).collect()
}

/// Stores the end of tokens that have outlived their TTL before their date, so that a restart does not revive them.
async fn end_misdated(store: Store, vault: Arc<Vault>, tokens: watch::Receiver<Tokens>) {
    while tokens.has_changed().is_ok() {
        crate::task::tick(CHECK_INTERVAL).await;
        let (all, now) = (tokens.borrow().clone(), clock::now().as_second());
        for Known { name, record, revision, .. } in all.values() {
            let Some(end) = record.end().filter(|end| *end <= now && record.expires > Some(now)) else { continue };
            let (key, ended) = (keys::token(name), Record { created: end, expires: Some(end), ..record.clone() });
            let Ok(sealed) = vault.seal(&key, json!(ended).to_string().as_bytes()) else { continue };
            let options = PutOptions { expect: Some(Expect::Revision(*revision)), ..PutOptions::default() };
            if let Err(error) = store.put(key, sealed, options).await {
                tracing::debug!(name, %error, "cannot store the end of a token");
            }
        }
    }
}

/// Makes a token and returns its text, which is not kept anywhere, and the revision of the write.
pub(crate) async fn add(
    store: &Store,
    vault: &Vault,
    name: &str,
    grant: Grant,
    ttl: Option<Duration>,
) -> Result<(String, Revision), TokenError> {
    check(name, &grant)?;
    let created = clock::now();
    let expires = ttl.map(|ttl| created.checked_add(ttl)).transpose().map_err(|_| TokenError::BadTtl)?;
    let (created, expires) = (created.as_second(), expires.map(Timestamp::as_second));
    let mut random = [0_u8; RANDOM_BYTES];
    aws_lc_rs::rand::fill(&mut random).map_err(|_| SealError::Random)?;
    let token = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(random));
    let digest = URL_SAFE_NO_PAD.encode(digest_of(&token));
    let loaded = clock::Loaded::default();
    let record = json!(Record { version: VERSION, digest, grant, created, expires, loaded }).to_string();
    let key = keys::token(name);
    let sealed = vault.seal(&key, record.as_bytes())?;
    let options = PutOptions { expect: Some(Expect::Absent), ..PutOptions::default() };
    match store.put(key, sealed, options).await {
        Ok(revision) => Ok((token, revision)),
        Err(roo_kv::Error::Conflict { .. }) => Err(TokenError::Exists { name: name.to_owned() }),
        Err(error) => Err(error.into()),
    }
}

/// Removes a token. Each node refuses it as soon as it has heard of it.
pub(crate) async fn remove(store: &Store, name: &str) -> Result<Revision, TokenError> {
    let unknown = || TokenError::Unknown { name: name.to_owned() };
    if !is_name(name) {
        return Err(unknown());
    }
    store.delete(&keys::token(name), None).await?.ok_or_else(unknown)
}

/// Whether the store has a token of this name that is no administrator's. It may have expired.
pub(crate) async fn is_scoped(store: &Store, vault: &Vault, name: &str) -> Result<bool, roo_kv::Error> {
    if !is_name(name) {
        return Ok(false);
    }
    let key = keys::token(name);
    let entry = store.get(&key, roo_kv::ReadLevel::Stale).await?;
    Ok(entry.and_then(|entry| open(vault, &key, &entry.value).ok()).is_some_and(|record| !record.grant.admin))
}

fn check(name: &str, grant: &Grant) -> Result<(), TokenError> {
    if !is_name(name) {
        return Err(TokenError::BadName { name: name.to_owned() });
    }
    if is_reserved(name) {
        return Err(TokenError::ReservedName { name: name.to_owned() });
    }
    if grant.read.is_empty() && grant.write.is_empty() && grant.hosts.is_empty() && !grant.admin && !grant.export {
        return Err(TokenError::NoRight);
    }
    if grant.read.len().max(grant.write.len()).max(grant.hosts.as_slice().len()) > PREFIXES_MAX {
        return Err(TokenError::TooManyPrefixes);
    }
    if grant.read.iter().chain(&grant.write).any(|prefix| prefix.len() > roo_kv::KEY_BYTES_MAX) {
        return Err(TokenError::LongPrefix);
    }
    Ok(())
}

fn is_reserved(name: &str) -> bool {
    RESERVED_NAMES.iter().any(|reserved| name.eq_ignore_ascii_case(reserved))
}

/// Whether `token` has the form of those from [`add`], which are too long to be guessed.
pub(crate) fn looks_issued(token: &str) -> bool {
    token.strip_prefix(PREFIX).is_some_and(|random| Some(random.len()) == base64::encoded_len(RANDOM_BYTES, false))
}

fn is_name(name: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&name.len()) && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
}

fn open(vault: &Vault, key: &Key, value: &[u8]) -> Result<Record, String> {
    let plain = vault.open(key, value).map_err(|error| error.to_string())?;
    let record: Record = serde_json::from_slice(&plain).map_err(|error| error.to_string())?;
    match record.version {
        VERSION => Ok(record),
        other => Err(format!("it has the format {other}, this version reads {VERSION}")),
    }
}

fn known(key: &Key, record: &Record, revision: Revision) -> Option<(Digest, Known)> {
    let name = key.as_str().strip_prefix(keys::TOKEN_PREFIX)?;
    let digest = URL_SAFE_NO_PAD.decode(&record.digest).ok()?.try_into().ok()?;
    let Grant { read, write, hosts, admin, export } = &record.grant;
    // Earlier releases stored tokens under reserved names.
    let who = if is_reserved(name) { format!("token:{name}") } else { name.to_owned() };
    let rights = match admin {
        true => Rights::all(&who),
        false => Rights { hosts: hosts.clone(), ..Rights::within(&who, Scope::of(read), Scope::of(write)) },
    };
    let rights = rights.with_export(*export);
    Some((digest, Known { name: name.to_owned(), record: record.clone(), revision, rights }))
}

fn date(second: i64) -> Time {
    Timestamp::from_second(second).unwrap_or_default().into()
}

fn digest_of(token: &str) -> Digest {
    let mut bytes = [0; SHA256_OUTPUT_LEN];
    bytes.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: i64 = 0;

    fn book(token: &str, grant: Grant, expires: Option<i64>) -> TokenBook {
        let digest = URL_SAFE_NO_PAD.encode(digest_of(token));
        let record = Record { version: VERSION, digest, grant, created: AT, expires, loaded: Default::default() };
        let tokens = known(&keys::token("ci"), &record, Revision(1)).into_iter().collect();
        TokenBook { tokens: watch::channel(Arc::new(tokens)).1 }
    }

    #[test]
    fn a_token_gives_the_rights_it_was_made_with() {
        let grant = Grant { read: vec!["a/".to_owned()], write: vec![String::new()], ..Grant::default() };
        let rights = book("roo_x", grant, None).rights_at("roo_x", AT).expect("known");
        assert!(rights.may_read("a/1") && !rights.may_read("b") && rights.may_write("b"));
        let admin = book("roo_x", Grant { admin: true, ..Grant::default() }, None);
        assert!(admin.rights_at("roo_x", AT).is_some_and(|rights| rights.may_read("b")));
        assert!(admin.rights_at("roo_y", AT).is_none());
    }

    #[test]
    fn a_token_without_hosts_is_stored_as_earlier_releases_read_it() {
        let grant = Grant { read: vec!["a/".to_owned()], ..Grant::default() };
        assert_eq!(json!(grant), json!({ "read": ["a/"], "write": [], "admin": false }));
    }

    #[test]
    fn a_token_expires_at_its_time() {
        let book = book("roo_x", Grant { admin: true, ..Grant::default() }, Some(100));
        assert!(book.rights_at("roo_x", 99).is_some());
        assert!(book.rights_at("roo_x", 100).is_none());
    }

    #[test]
    fn a_stored_token_with_a_reserved_name_works_and_is_told_apart() {
        let (digest, grant) = (URL_SAFE_NO_PAD.encode(digest_of("roo_x")), Grant { admin: true, ..Grant::default() });
        let record = Record { version: VERSION, digest, grant, created: AT, expires: None, loaded: Default::default() };
        let (_, known) = known(&keys::token("root"), &record, Revision(1)).expect("valid");
        assert_eq!((known.name.as_str(), known.rights.name(), known.rights.admin), ("root", "token:root", true));
    }

    #[test]
    fn names_and_rights_are_checked() {
        let any = Grant { admin: true, ..Grant::default() };
        for name in ["", "a b", "a/b", "ü", &"x".repeat(65)] {
            assert!(matches!(check(name, &any), Err(TokenError::BadName { .. })), "{name}");
        }
        assert!(check("ci-1.prod_x", &any).is_ok());
        assert!(matches!(check("ci", &Grant::default()), Err(TokenError::NoRight)));
        let many = Grant { read: vec!["x".to_owned(); 65], ..Grant::default() };
        assert!(matches!(check("ci", &many), Err(TokenError::TooManyPrefixes)));
    }
}
