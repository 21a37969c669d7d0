//! Certificates: from the store to the proxy.

use std::collections::HashSet;
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use roo_acme::{Authority, Facts, Inventory, Names, Wishes, wildcard_above};
use roo_kv::{Batch, Event};
use roo_proxy::{Certificates, Control, HostPattern};
use rustls::sign::CertifiedKey;
use tokio::sync::watch;
use tokio::time::{Instant, interval_at};

use super::status::CertificateBook;
use crate::process::essential;
use crate::store::loading::Loading;
use crate::store::vault::Vault;
use crate::store::{clock, keys};
use crate::task::spawn_blocking;

/// How often to look for certificates that have ended.
const LOOK_FOR_ENDS_EVERY: Duration = Duration::from_secs(60 * 60);
/// After a start, at the latest.
const LOOK_FOR_ENDS_AFTER: Duration = Duration::from_secs(60);
/// After the first wanted names have arrived. The cluster's time is known by then.
const LOOK_AFTER_ROUTES: Duration = Duration::from_secs(3);

/// Keeps the proxy's certificates as the store has them. Ends when the store does.
pub(super) fn publish(
    loading: &Loading,
    vault: Arc<Vault>,
    control: Control,
    wanted: watch::Receiver<Names>,
    wishes: watch::Receiver<Wishes>,
    authority: Authority,
    orders_visited: bool,
) -> CertificateBook {
    let (sender, have) = watch::channel(Inventory::default());
    let (mut needed, store) = (wanted.clone(), loading.store().clone());
    let mut changes = loading.watch("certificates", keys::CERTIFICATE_PREFIX);
    let ledgers = super::ledgers::follow(&store, vault.clone());
    essential::spawn(async move {
        let mut known = Known::default();
        let (mut set_back, mut has_routes) = (clock::set_back(), false);
        let mut look = interval_at(Instant::now() + LOOK_FOR_ENDS_AFTER, LOOK_FOR_ENDS_EVERY);
        loop {
            tokio::select! {
                batch = changes.next_all() => {
                    let Ok(batch) = batch else { return };
                    let reset = batch.reset;
                    let opened = open_all(&vault, batch).await;
                    known.take_in(reset, opened, &needed.borrow(), clock::now());
                    control.set_certificates(known.served.clone());
                    sender.send_replace(known.facts.clone());
                }
                // Certificates that seemed to have ended are served again.
                Ok(()) = set_back.changed(), if known.has_looked => changes.restart(store.watch(keys::CERTIFICATE_PREFIX)),
                // An on-demand name is ordered only once a handshake finds no certificate for it.
                Ok(()) = needed.changed(), if !has_routes => {
                    has_routes = true;
                    look.reset_after(LOOK_AFTER_ROUTES);
                }
                _ = look.tick() => {
                    known.drop_ended(&needed.borrow(), clock::now());
                    control.set_certificates(known.served.clone());
                }
            }
        }
    });
    CertificateBook::new(have, wanted, wishes, ledgers, authority, orders_visited)
}

/// The certificates, and what may be told of them.
#[derive(Default)]
struct Known {
    served: Certificates,
    facts: Inventory,
    /// Whether certificates that have ended were looked for.
    has_looked: bool,
}

impl Known {
    /// Applies changes. What a look has left out is not served again because it is stored again, and what has ended gives
    /// way to a wildcard that comes.
    fn take_in(&mut self, reset: bool, changes: Vec<Change>, wanted: &Names, now: Timestamp) {
        let names: Vec<String> = changes.iter().map(|change| change.name.clone()).collect();
        self.apply(reset, changes);
        if !self.has_looked {
            return;
        }
        // To look at all of 100,000 takes longer than one more may.
        if reset || names.iter().any(|name| name.starts_with("*.")) {
            self.drop_ended(wanted, now);
        } else {
            let changed = names.iter().filter_map(|name| self.facts.get_key_value(name));
            self.ended(changed, wanted, now).iter().for_each(|pattern| self.served.remove(pattern));
        }
    }

    fn apply(&mut self, reset: bool, changes: Vec<Change>) {
        if reset {
            let stay: HashSet<&str> = changes.iter().map(|change| change.name.as_str()).collect();
            let gone: Vec<String> = self.facts.keys().filter(|name| !stay.contains(name.as_str())).cloned().collect();
            for name in gone {
                self.remove(&name);
            }
        }
        for Change { name, opened } in changes {
            match opened {
                Some(Ok(Opened { pattern, facts, key, second })) => {
                    // One that was revoked is served until another takes its place, if there is to be another.
                    match facts.revoked.is_none_or(|revoked| revoked.renew) {
                        true => self.served.set_both(vec![pattern], key, second),
                        false => self.served.remove(&pattern),
                    }
                    self.facts.insert_mut(name, facts);
                }
                // The one before is served on.
                Some(Err(error)) => tracing::error!(name, error, "cannot use a stored certificate"),
                None => self.remove(&name),
            }
        }
    }

    /// Stops serving what has ended and is not going to be replaced, since another one may be good for the same name or
    /// come for it: that of a wildcard, of a name that is not wanted for itself, or of one that a wildcard's covers.
    fn drop_ended(&mut self, wanted: &Names, now: Timestamp) {
        self.has_looked = true;
        self.ended(self.facts.iter(), wanted, now).iter().for_each(|pattern| self.served.remove(pattern));
    }

    /// Those of these certificates that [`drop_ended`](Self::drop_ended) is about.
    fn ended<'a>(
        &self,
        among: impl Iterator<Item = (&'a String, &'a Facts)>,
        wanted: &Names,
        now: Timestamp,
    ) -> Vec<HostPattern> {
        let is_served = |facts: &Facts| facts.is_served(now);
        let is_covered =
            |name: &str| wildcard_above(name).and_then(|above| self.facts.get(&above)).is_some_and(is_served);
        let is_left = |name: &str| name.starts_with("*.") || !wanted.contains_key(name) || is_covered(name);
        let ended = among.filter(|(name, facts)| facts.not_after <= now && is_left(name));
        ended.filter_map(|(name, _)| name.parse().ok()).collect()
    }

    fn remove(&mut self, name: &str) {
        self.facts.remove_mut(name);
        if let Ok(pattern) = name.parse() {
            self.served.remove(&pattern);
        }
    }
}

/// What has become of the certificate for a name; `None`: it is gone.
struct Change {
    name: String,
    opened: Option<Result<Opened, String>>,
}

/// A stored certificate, ready to be served.
struct Opened {
    pattern: HostPattern,
    facts: Facts,
    key: Arc<CertifiedKey>,
    second: Option<Arc<CertifiedKey>>,
}

/// Opens what a batch brings, on all processors if it is much: to read and check a key takes longer than all the rest.
async fn open_all(vault: &Arc<Vault>, batch: Batch) -> Vec<Change> {
    if batch.events.len() < OPENED_ASIDE_MIN {
        return batch.events.into_iter().map(|event| open_event(vault, event)).collect();
    }
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
    let share = batch.events.len().div_ceil(threads);
    let mut events = batch.events.into_iter();
    let parts = (0..threads).map(|_| {
        let (vault, part): (_, Vec<Event>) = (vault.clone(), events.by_ref().take(share).collect());
        spawn_blocking(move || part.into_iter().map(|event| open_event(&vault, event)).collect::<Vec<_>>())
    });
    let mut changes = Vec::new();
    for part in parts.collect::<Vec<_>>() {
        match part.await {
            Ok(part) => changes.extend(part),
            Err(error) => tracing::error!(%error, "cannot decrypt the stored certificates"),
        }
    }
    changes
}

/// From so many certificates on they are opened on threads for long work.
const OPENED_ASIDE_MIN: usize = 16;

fn open_event(vault: &Vault, event: Event) -> Change {
    let name = event.key().as_str().strip_prefix(keys::CERTIFICATE_PREFIX).unwrap_or_default().to_owned();
    let opened = match event {
        Event::Put { entry, .. } => Some(open(vault, &name, &entry.value)),
        Event::Delete { .. } => None,
    };
    Change { name, opened }
}

fn open(vault: &Vault, name: &str, record: &[u8]) -> Result<Opened, String> {
    let certificate = vault.open_certificate(name, record)?;
    let certified = |chain: &str, key: &str| roo_proxy::certified_key(chain, key).map_err(|error| error.to_string());
    let key = certified(&certificate.chain_pem, &certificate.key_pem)?;
    let second = certificate.second.as_ref().map(|pair| certified(&pair.chain_pem, &pair.key_pem)).transpose()?;
    let pattern = name.parse::<HostPattern>().map_err(|error| error.to_string())?;
    Ok(Opened { pattern, facts: certificate.facts(), key, second })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use roo_acme::{Reason, Revoked};

    use super::*;

    /// A certificate as it comes from the store.
    fn stored(name: &str, not_after: Timestamp, revoked: Option<Revoked>) -> Change {
        let key = rcgen::KeyPair::generate().unwrap();
        let chain = rcgen::CertificateParams::new([name.to_owned()]).unwrap().self_signed(&key).unwrap().pem();
        let certificate = roo_acme::Certificate::import(&chain, &key.serialize_pem()).unwrap();
        let served = roo_proxy::certified_key(&chain, &key.serialize_pem()).unwrap();
        let facts = Facts { not_after, revoked, ..certificate.facts() };
        let opened = Opened { pattern: name.parse().unwrap(), facts, key: served, second: None };
        Change { name: name.to_owned(), opened: Some(Ok(opened)) }
    }

    #[test]
    fn ended_certificates_are_left_out_if_nothing_comes_in_their_place() {
        let now = Timestamp::now();
        let names = ["*.shop.example", "a.shop.example", "b.shop.example"];
        let mut known = Known::default();
        known.apply(true, names.map(|name| stored(name, now, None)).into());
        known.drop_ended(&Names::default(), now - jiff::SignedDuration::from_secs(1));
        assert_eq!(known.served.len(), 3);
        let mut wanted = Names::default();
        for name in [names[0], names[2]] {
            wanted.insert_mut(name.to_owned(), None);
        }
        known.drop_ended(&wanted, now);
        assert_eq!(known.served.len(), 1);
        assert!(known.served.contains(&names[2].parse().unwrap()), "another one comes and takes its place");
    }

    #[test]
    fn a_name_whose_own_certificate_has_ended_is_served_by_the_wildcard_above_it() {
        let now = Timestamp::now();
        let later = now + jiff::SignedDuration::from_hours(1);
        let mut wanted = Names::default();
        wanted.insert_mut("a.shop.example".to_owned(), None);
        let revoked = |renew| Some(Revoked { at: now, reason: Reason::KeyCompromise, renew });
        for (wildcard, revoked, left, is_wildcard_left) in [
            ("*.shop.example", None, 1, true),
            ("*.shop.example", revoked(true), 1, true),
            ("*.shop.example", revoked(false), 1, false),
            ("*.example", None, 2, true),
        ] {
            let mut known = Known::default();
            known.apply(true, vec![stored("a.shop.example", now, None), stored(wildcard, later, revoked)]);
            known.drop_ended(&wanted, now);
            assert_eq!(known.served.len(), left, "{wildcard} {revoked:?}");
            let below = wildcard.replace('*', "b").parse().unwrap();
            assert_eq!(known.served.contains(&below), is_wildcard_left, "{wildcard} {revoked:?}");
        }
    }

    #[test]
    fn an_ended_certificate_never_takes_the_place_of_the_wildcard() {
        let now = Timestamp::now();
        let mut wanted = Names::default();
        wanted.insert_mut("a.shop.example".to_owned(), None);
        let ended = || stored("a.shop.example", now, None);
        let both = || vec![stored("*.shop.example", now + jiff::SignedDuration::from_hours(1), None), ended()];
        let mut known = Known::default();
        known.take_in(true, both(), &wanted, now);
        assert_eq!(known.served.len(), 2, "before the first look");
        known.drop_ended(&wanted, now);
        for (reset, changes) in [(false, vec![ended()]), (true, both())] {
            known.take_in(reset, changes, &wanted, now);
            assert_eq!(known.served.len(), 1, "{reset}");
        }

        let mut known = Known::default();
        known.drop_ended(&wanted, now);
        let [wildcard, ended] = <[Change; 2]>::try_from(both()).ok().expect("two");
        for change in [ended, wildcard] {
            known.take_in(false, vec![change], &wanted, now);
            assert_eq!(known.served.len(), 1, "one that comes later takes its place");
        }
    }
}
