//! The rule for failing instances: one is avoided only while it does clearly worse than its peers.
//!
//! The rule is applied to failed requests, where it ejects, and to late ones, where it [stalls](super::stall).
//!
//! A peer with a lower weight receives fewer requests in the same time, so fewer of its requests are used, and both
//! cover the same period. Old failures from an outage of all instances do not count against an instance with a low
//! weight, because its busier peers have already pushed those failures out of their windows.
//!
//! `forward/simulation_test.rs` runs this rule on generated traffic.

use super::group::Group;
use super::instance::Instance;

/// One bit for each of an instance's last requests, set if it went badly. The lowest bit is the newest.
pub(super) type Outcomes = u64;
pub(super) const WINDOW: usize = Outcomes::BITS as usize;

/// Bounds the cost of a comparison.
const PEERS_MAX: usize = 4;

/// The log-likelihood ratio of a clear difference. Two bad requests in a row reach it if a peer has had none.
const EVIDENCE_MIN: f64 = 8.5;

/// Whether the newest requests, for some number of them, hold at least `bad_min` bad ones, and too many for chance (G-test).
pub(super) fn is_clearly_worse(own: Outcomes, bad_min: u32, peers: &[(Outcomes, f64)]) -> bool {
    let bad = |outcomes: Outcomes, newest: usize| f64::from((outcomes << (WINDOW - newest)).count_ones());
    // A peer with a smaller share has had fewer requests in the same time.
    let spans =
        |newest| peers.iter().map(move |(peer, share)| (*peer, (newest as f64 * share.min(1.0)).ceil() as usize));
    let peer_bad = |newest| spans(newest).map(|(peer, span)| bad(peer, span)).sum::<f64>();
    let peer_rate = |newest| peer_bad(newest) / spans(newest).map(|(_, span)| span).sum::<usize>() as f64;
    let term = |part: f64, all: f64| if part > 0.0 { part * (part / all).ln() } else { 0.0 };
    let fit = |bad: f64, all: f64| term(bad, all) + term(all - bad, all);
    let peer_all = (WINDOW * peers.len()) as f64;
    let usual_rate = peers.iter().map(|(peer, _)| bad(*peer, WINDOW)).sum::<f64>() / peer_all;
    (1..=WINDOW).filter(|newest| !peers.is_empty() && (own >> (newest - 1)) & 1 == 1).any(|newest| {
        // The peers' newest requests show a problem that all instances have just begun to have.
        let (bad, all, rate) = (bad(own, newest), newest as f64, usual_rate.max(peer_rate(newest)));
        let evidence = || fit(bad, all) + fit(rate * peer_all, peer_all) - fit(bad + rate * peer_all, all + peer_all);
        bad >= f64::from(bad_min) && bad > rate * all && evidence() >= EVIDENCE_MIN
    })
}

/// Leaves out an ended run of `failures` failures and all before it, as far as they are older than a peer's last requests.
///
/// The run did not lead to an ejection, so the peers failed too. A peer with a larger share no longer has those failures.
fn without_past_outage(own: Outcomes, failures: u32, peers: &[(Outcomes, f64)]) -> Outcomes {
    let ended = own & own.wrapping_add(1);
    let runs = (1..failures.min(Outcomes::BITS)).fold(ended, |runs, _| runs & (runs >> 1));
    let share_max = peers.iter().map(|(_, share)| *share).fold(1.0, f64::max);
    let kept = runs.trailing_zeros().max((WINDOW as f64 / share_max).ceil() as u32);
    own & !Outcomes::MAX.checked_shl(kept).unwrap_or(0)
}

impl Group {
    /// The next instances in the group's order that are not avoided, with their shares relative to its own.
    pub(super) fn peers<'a>(&'a self, instance: &'a Instance) -> impl Iterator<Item = (&'a Instance, f64)> {
        let place = self.members.iter().position(|member| std::ptr::eq(&*member.instance, instance));
        let others = place.into_iter().flat_map(|place| self.members[place + 1..].iter().chain(&self.members[..place]));
        let own_share = f64::from(place.map_or(1, |place| self.members[place].share));
        let peers = others.filter(|peer| peer.takes() && !peer.instance.is_avoided()).take(PEERS_MAX);
        peers.map(move |peer| (&*peer.instance, f64::from(peer.share) / own_share))
    }

    /// Whether failed requests justify its ejection. Beside peers without a failure, `failures` in a row always do.
    pub(super) fn fails_more_than_peers(&self, instance: &Instance, failures: u32) -> bool {
        let peers: Vec<_> = self.peers(instance).map(|(peer, share)| (peer.outcomes(), share)).collect();
        let has_enough = instance.is_out() || instance.failures() >= failures;
        let own = without_past_outage(instance.outcomes(), failures, &peers);
        has_enough && peers.iter().map(|(peer, _)| *peer).max() == Some(0)
            || is_clearly_worse(own, if has_enough { 1 } else { failures }, &peers)
    }
}
