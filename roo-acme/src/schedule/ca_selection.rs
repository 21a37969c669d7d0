//! Which of several CAs is asked for a name, and why a name waits: pure decisions.

use jiff::Timestamp;

use crate::cert::Facts;
use crate::config::authority::AcmeConfig;
use crate::config::ca_list::Cas;
use crate::config::rate_limits::registered_domain;
use crate::schedule::attempts::Attempts;
use crate::schedule::ledger::{Ledgers, Purpose};

/// A name that needs a certificate, and what is known of it.
pub(crate) struct Seeker<'a> {
    pub(crate) name: &'a str,
    /// Its present certificate.
    pub(crate) facts: Option<&'a Facts>,
    /// Its failures, unless a person has asked for another try since.
    pub(crate) attempts: Option<&'a Attempts>,
    /// The CA at which an order has begun.
    pub(crate) begun: Option<&'a str>,
    /// A person has asked for the order, so only a rate limit that the order itself hits delays it.
    pub(crate) is_manual: bool,
    /// See [`crate::Names::set_rationed`].
    pub(crate) is_rationed: bool,
}

/// What follows for a name that needs a certificate.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Choice<'a> {
    /// Ask this one.
    Ask(&'a AcmeConfig, Purpose),
    /// None of them yet.
    Wait(Held),
}

/// Why a name waits, and until when at least.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) until: Timestamp,
    pub(crate) scope: Scope,
    /// For people: what is waited for.
    pub(crate) why: String,
}

/// Which names wait for the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// This one.
    Name,
    /// New ones that are rationed.
    Rationed,
    /// New ones of its registered domain.
    Domain,
    /// All new ones.
    New,
    /// All.
    All,
}

/// The first CA that is not held back: for this name by what it answered before, for all by a pause, or by a rate
/// limit. One that pauses is waited for until it has failed a few times in a row. One at which an order has
/// begun comes before the others, and the order was counted when it began. A new request by a person is always sent.
pub(crate) fn choose<'a>(cas: &'a Cas, seeker: &Seeker<'_>, ledgers: &Ledgers, now: Timestamp) -> Choice<'a> {
    let has_begun = |config: &&AcmeConfig| seeker.begun == Some(config.directory.as_str());
    let others = cas.for_name(seeker.name).filter(|config| !has_begun(config));
    let mut held: Option<Held> = None;
    for config in cas.for_name(seeker.name).filter(has_begun).chain(others) {
        let purpose = purpose(config, seeker);
        let (found, is_waited_for) = match held_at(config, seeker, purpose, ledgers, now) {
            None => return Choice::Ask(config, purpose),
            Some(found) => found,
        };
        held = Some(match held {
            Some(before) => before.or(found),
            None => found,
        });
        if is_waited_for {
            break;
        }
    }
    if let Some(config) = cas.for_name(seeker.name).next().filter(|_| seeker.is_manual && seeker.attempts.is_none()) {
        return Choice::Ask(config, purpose(config, seeker));
    }
    let nobody = || Held {
        until: now,
        scope: Scope::Name,
        why: "the name is private and is not sent to a public CA".to_owned(),
    };
    Choice::Wait(held.unwrap_or_else(nobody))
}

/// What holds `seeker` back at a CA, and whether that is waited for rather than another CA asked.
fn held_at(
    config: &AcmeConfig,
    seeker: &Seeker<'_>,
    purpose: Purpose,
    ledgers: &Ledgers,
    now: Timestamp,
) -> Option<(Held, bool)> {
    let directory = &config.directory;
    let unknown = crate::Ledger::default();
    let ledger = ledgers.get(directory).unwrap_or(&unknown);
    let sent_away = seeker.attempts.and_then(|attempts| attempts.held_until(directory));
    if let Some(until) = sent_away.filter(|until| *until > now) {
        let why = format!("{directory} has rejected the order");
        return Some((Held { until, scope: Scope::Name, why }, false));
    }
    if ledger.paused_until > now {
        let why = match ledger.failures {
            1 => format!("{directory} has failed once"),
            failures => format!("{directory} has failed {failures} times in a row"),
        };
        return Some((Held { until: ledger.paused_until, scope: Scope::All, why }, ledger.failures < TRIES));
    }
    if seeker.begun == Some(directory) || seeker.is_manual || purpose != Purpose::New {
        return None;
    }
    let reported = ledger.rate_limit(seeker.name, now).map(|(scope, until)| {
        let subject = if scope == Scope::Domain { registered_domain(seeker.name) } else { "new orders" };
        Held { until, scope, why: format!("{directory} has reported a rate limit for {subject}") }
    });
    let reserved = || {
        let (limit, until) = seeker.is_rationed.then(|| ledger.reserved(&config.limits, seeker.name, now))??;
        let why = format!("on-demand and customer names have used their share of the limit `{limit}` of {directory}");
        Some(Held { until, scope: if limit == "orders" { Scope::Rationed } else { Scope::Name }, why })
    };
    Some((reported.or_else(reserved)?, false))
}

/// What an order for `seeker` is in the eyes of the CA.
fn purpose(config: &AcmeConfig, seeker: &Seeker<'_>) -> Purpose {
    if seeker.facts.is_some_and(|facts| facts.authority == config.directory) { Purpose::Renewal } else { Purpose::New }
}

impl Held {
    /// What holds as long as both do.
    fn or(self, other: Self) -> Self {
        let (sooner, later) = if self.until <= other.until { (self, other) } else { (other, self) };
        let why = format!("{}; {}", sooner.why, later.why);
        Self { until: sooner.until, scope: sooner.scope.min(later.scope), why }
    }
}

/// So often a CA is tried before the next one is.
pub(crate) const TRIES: u32 = 3;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::config::rate_limits::{Limit, Limits};
    use crate::schedule::ledger::Ledger;

    const NOW: i64 = 1_800_000_000;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(NOW + second).unwrap()
    }

    fn ca(name: &str) -> AcmeConfig {
        let limit = Some(Limit { count: 1, window: std::time::Duration::from_secs(100) });
        let limits = Limits { orders: limit, domain: limit };
        AcmeConfig { limits, ..AcmeConfig::at(&format!("https://{name}.example/d")) }
    }

    /// What is known of two CAs: until when each holds the name back, pauses and after how many failures, and when its
    /// bucket of orders and that of the domain are full.
    #[derive(Default, Clone, Copy)]
    struct Known {
        held: [i64; 2],
        paused: [(i64, u32); 2],
        orders: [i64; 2],
        domain: [i64; 2],
        begun: Option<&'static str>,
    }

    impl Known {
        /// Which CA is asked, or how long none is and who else waits for the same.
        fn choice(self) -> Result<String, (i64, Scope)> {
            let cas = Cas::new(ca("a"), [ca("b")]);
            let mut attempts = Attempts::at_the_beginning(at(0));
            let mut ledgers = Ledgers::new();
            for (index, config) in cas.iter().enumerate() {
                attempts.hold(&config.directory, at(self.held[index]));
                let (until, failures) = self.paused[index];
                let domains = [("shop.example".to_owned(), at(self.domain[index]))].into();
                let ledger = Ledger {
                    failures,
                    paused_until: at(until),
                    orders: at(self.orders[index]),
                    domains,
                    ..Ledger::default()
                };
                ledgers.insert(config.directory.clone(), ledger);
            }
            let begun = self.begun.map(|name| ca(name).directory);
            let seeker = Seeker { begun: begun.as_deref(), attempts: Some(&attempts), is_rationed: true, ..NEWCOMER };
            match choose(&cas, &seeker, &ledgers, at(0)) {
                Choice::Ask(config, _) => Ok(config.directory["https://".len()..][..1].to_owned()),
                Choice::Wait(held) => Err((held.until.as_second() - NOW, held.scope)),
            }
        }
    }

    const NEWCOMER: Seeker<'static> = Seeker {
        name: "a.shop.example",
        facts: None,
        attempts: None,
        begun: None,
        is_manual: false,
        is_rationed: false,
    };

    #[test]
    fn the_first_that_is_well_is_asked() {
        let (well, is) = (Known::default(), |name: &str| Ok(name.to_owned()));
        assert_eq!(well.choice(), is("a"));
        assert_eq!(Known { held: [5, 0], ..well }.choice(), is("b"), "this name was sent away");
        assert_eq!(Known { held: [5, 0], paused: [(0, 9), (0, 0)], ..well }.choice(), is("b"));
        assert_eq!(Known { paused: [(0, 9), (0, 0)], ..well }.choice(), is("a"), "its pause is over");
        assert_eq!(Known { held: [9, 5], ..well }.choice(), Err((5, Scope::Name)));
        assert_eq!(Known { paused: [(7, 2), (0, 0)], ..well }.choice(), Err((7, Scope::All)), "it gets a few tries");
        assert_eq!(Known { paused: [(7, 3), (0, 0)], ..well }.choice(), is("b"));
        assert_eq!(Known { paused: [(7, 3), (9, 3)], ..well }.choice(), Err((7, Scope::All)));
        assert_eq!(Known { held: [0, 6], paused: [(7, 3), (0, 0)], ..well }.choice(), Err((6, Scope::Name)));
        assert_eq!(Known { begun: Some("b"), ..well }.choice(), is("b"), "what has begun is finished");
        assert_eq!(Known { begun: Some("b"), held: [0, 5], ..well }.choice(), is("a"));
    }

    #[test]
    fn a_rationed_name_goes_to_the_next_ca_or_waits_for_a_limit() {
        let (well, is) = (Known::default(), |name: &str| Ok(name.to_owned()));
        assert_eq!(Known { orders: [5, 0], ..well }.choice(), is("b"));
        assert_eq!(Known { orders: [5, 9], ..well }.choice(), Err((5, Scope::Rationed)));
        assert_eq!(Known { domain: [7, 9], ..well }.choice(), Err((7, Scope::Name)));
        assert_eq!(Known { orders: [5, 0], domain: [0, 9], ..well }.choice(), Err((5, Scope::Name)));
        assert_eq!(Known { orders: [5, 9], domain: [8, 9], ..well }.choice(), Err((8, Scope::Name)));
        assert_eq!(Known { orders: [5, 9], begun: Some("a"), ..well }.choice(), is("a"), "it was counted before");
    }

    #[test]
    fn an_estimate_delays_only_the_first_automatic_order_of_a_rationed_name() {
        let cas = Cas::from(ca("a"));
        let directory = cas.first().directory.clone();
        let certificate = crate::Certificate::decode(include_bytes!("../../fixtures/certificate-v1.record")).unwrap();
        let expired = Facts { authority: directory.clone(), not_after: at(-9), ..certificate.facts() };
        let elsewhere = Facts { authority: "https://b.example/d".to_owned(), ..expired.clone() };
        let full = Ledger { orders: at(50), ..Ledger::default() };
        let reported = Ledger { rate_limits: [("shop.example".to_owned(), at(50))].into(), ..Ledger::default() };
        let paused = Ledger { paused_until: at(50), ..Ledger::default() };
        let rationed = || Seeker { is_rationed: true, ..NEWCOMER };
        for (case, seeker, is_asked) in [
            ("routed", NEWCOMER, [true, false, false]),
            ("rationed", rationed(), [false, false, false]),
            ("renewal", Seeker { facts: Some(&expired), ..rationed() }, [true, true, false]),
            ("new at this CA", Seeker { facts: Some(&elsewhere), ..rationed() }, [false, false, false]),
            ("manual", Seeker { is_manual: true, ..rationed() }, [true, true, true]),
        ] {
            let asks = |ledger: &Ledger| {
                let ledgers = Ledgers::from([(directory.clone(), ledger.clone())]);
                matches!(choose(&cas, &seeker, &ledgers, at(0)), Choice::Ask(..))
            };
            assert_eq!([&full, &reported, &paused].map(asks), is_asked, "{case}");
        }
    }
}
