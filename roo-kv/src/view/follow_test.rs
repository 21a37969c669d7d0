#![allow(clippy::unwrap_used)]
use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::state::{Applier, Meta, Tree};
use crate::types::command::{Command, Request, Requests};
use crate::types::event::Batch;
use crate::types::log::LogIdForm;
use crate::types::txn::{Op, Txn};

const DEADLINE: Duration = Duration::from_secs(60);

/// A state and whoever writes to it.
struct Writer {
    view: Arc<View>,
    sequence: u64,
}

impl Writer {
    fn new() -> Self {
        Self { view: View::new(Tree::default(), Meta::default()), sequence: 0 }
    }

    fn run(&mut self, command: Command) -> Revision {
        let state = self.view.state();
        let mut applier = Applier::new(&state.records, state.meta.clone());
        self.sequence += 1;
        let place = LogIdForm { term: 1, node: 1, index: self.sequence };
        let request = Request { origin: 1, sequence: self.sequence, settled_below: self.sequence, command };
        let applied = applier.apply(&place, &Requests(vec![request].into())).unwrap();
        applier.meta.applied = Some(place);
        let (records, meta) = applier.finish().unwrap();
        let revision = meta.revision;
        self.view.commit(records, meta, Some(applied.events));
        revision
    }

    fn put(&mut self, name: &str) -> Revision {
        self.put_value(name, Bytes::from(self.sequence.to_string()))
    }

    fn put_value(&mut self, name: &str, value: Bytes) -> Revision {
        let op = Op::Put { key: name.parse().unwrap(), value, lease: None };
        self.run(Command::Txn(Txn { success: vec![op], ..Txn::default() }))
    }

    fn follow(&self, prefix: &str, since: Since) -> Follow {
        Follow::begin(Arc::clone(&self.view), prefix, since).unwrap()
    }
}

async fn next(follow: &mut Follow) -> Result<Arc<SharedBatch>, WatchError> {
    tokio::time::timeout(DEADLINE, follow.next()).await.unwrap()
}

/// The revisions of what comes until `last`.
async fn revisions(follow: &mut Follow, last: Revision) -> Vec<u64> {
    let mut seen: Vec<u64> = Vec::new();
    while seen.last() != Some(&last.0) {
        seen.extend(next(follow).await.unwrap().events.iter().map(|event| event.revision().0));
    }
    seen
}

#[tokio::test]
async fn a_quiet_prefix_loses_nothing_beside_busy_ones_that_take_all_room() {
    let mut writer = Writer::new();
    let mut quiet = writer.follow("quiet", Since::Now);
    let long_ago = writer.put("quiet");
    assert_eq!(revisions(&mut quiet, long_ago).await, [long_ago.0]);
    let _busy = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"].map(|prefix| {
        let follow = writer.follow(prefix, Since::Now);
        for n in 0..9 {
            writer.put_value(&format!("{prefix}/{n}"), vec![0; 1_000_000].into());
        }
        follow
    });
    let written = [(); 3].map(|()| writer.put_value("quiet", vec![0; 1_000_000].into()).0);
    assert!(matches!(quiet.feed.at(1), Next::CrowdedOut { .. }));
    assert!(oldest(&writer.view.state()).unwrap().0 > long_ago.0 + 1);
    assert_eq!(revisions(&mut quiet, Revision(written[2])).await, written);
}

#[tokio::test]
async fn what_happens_is_followed_from_any_revision() {
    let mut writer = Writer::new();
    for name in ["a/1", "b", "a/2", "b", "a/1"] {
        writer.put(name);
    }
    let mut everything = writer.follow("a/", Since::Everything);
    let mut late = writer.follow("a/", Since::Revision(Revision(3)));
    let mut now = writer.follow("a/", Since::Now);
    let mut ahead = writer.follow("a/", Since::Revision(Revision(8)));
    let there = next(&mut everything).await.unwrap();
    assert!(there.reset && there.revision == Revision(5));
    assert_eq!(there.events.iter().map(|event| event.key().as_str()).collect::<Vec<_>>(), ["a/1", "a/2"]);
    assert_eq!(revisions(&mut late, Revision(5)).await, [3, 5]);
    for name in ["b", "a/3", "a/3", "c"] {
        writer.put(name);
    }
    for (follow, expected) in
        [(&mut everything, &[7, 8][..]), (&mut late, &[7, 8]), (&mut now, &[7, 8]), (&mut ahead, &[8])]
    {
        assert_eq!(revisions(follow, Revision(8)).await, expected, "{follow:?}");
        assert_eq!(follow.caught_up(), Some(Revision(9)));
    }
    let previous = writer.follow("a/3", Since::Revision(Revision(8))).next().await.unwrap();
    assert_eq!(previous.events[0].previous().map(|entry| entry.mod_revision), Some(Revision(7)));
}

/// Followers that begin at any moment and any revision, while somebody writes, see each revision from there on once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_misses_or_repeats_anything_whenever_they_begin() {
    const REVISIONS: u64 = 1500;
    let mut writer = Writer::new();
    let view = Arc::clone(&writer.view);
    let writing = tokio::task::spawn_blocking(move || {
        for n in 0..REVISIONS {
            writer.put(if n % 3 == 0 { "other" } else { "w/key" });
        }
        writer.put("w/end");
    });
    let mut following = Vec::new();
    while !writing.is_finished() || following.is_empty() {
        let known = view.state().meta.revision.0;
        for from in [1, known.saturating_sub(5).max(1), known + 1, known + 7] {
            let mut follow = Follow::begin(Arc::clone(&view), "w/", Since::Revision(Revision(from))).unwrap();
            following.push(tokio::spawn(async move { (from, revisions(&mut follow, Revision(REVISIONS + 1)).await) }));
        }
        tokio::task::yield_now().await;
        if following.len() > 400 {
            break;
        }
    }
    writing.await.unwrap();
    for follower in following {
        let (from, seen) = follower.await.unwrap();
        let expected: Vec<u64> = (from..=REVISIONS + 1).filter(|n| (n - 1) % 3 != 0 || *n == REVISIONS + 1).collect();
        assert_eq!(seen, expected, "from {from}");
    }
}

#[tokio::test]
async fn who_falls_behind_is_told_where_to_go_on_and_others_are_not_held_up() {
    let mut writer = Writer::new();
    writer.put("k");
    let mut slow = writer.follow("k", Since::Now);
    let mut quick = writer.follow("k", Since::Now);
    writer.put("k");
    assert_eq!(revisions(&mut slow, Revision(2)).await, [2]);
    for n in 3..6000 {
        writer.put("k");
        assert_eq!(revisions(&mut quick, Revision(n)).await, if n == 3 { vec![2, 3] } else { vec![n] });
    }
    let resume = Revision(3);
    assert_eq!(next(&mut slow).await.unwrap_err(), WatchError::Behind { resume });
    assert_eq!(
        revisions(&mut writer.follow("k", Since::Revision(resume)), Revision(5999)).await,
        (3..6000).collect::<Vec<_>>()
    );
    // What only wants to know the state begins anew.
    let there = next(&mut slow).await.unwrap();
    assert!(there.reset && there.revision == Revision(5999));
}

#[tokio::test]
async fn what_is_no_longer_kept_is_refused() {
    let mut writer = Writer::new();
    let mut early = writer.follow("k", Since::Revision(Revision(1)));
    for _ in 0..10 {
        writer.put("k");
    }
    writer.run(Command::TrimHistory { below: Revision(6) });
    let compacted = WatchError::Compacted { oldest: Revision(6) };
    let begun = Follow::begin(Arc::clone(&writer.view), "k", Since::Revision(Revision(5)));
    assert_eq!(begun.map(drop).unwrap_err(), compacted);
    assert_eq!(next(&mut early).await.unwrap_err(), compacted);
    assert_eq!(revisions(&mut writer.follow("k", Since::Revision(Revision(6))), Revision(10)).await, [6, 7, 8, 9, 10]);
}

/// A snapshot takes the place of the state: who follows goes on from the history in it, if it reaches back.
#[tokio::test]
async fn another_state_is_followed_on_if_its_history_reaches_back() {
    let mut far = Writer::new();
    let mut here = Writer::new();
    for _ in 0..5 {
        far.put("k");
        here.put("k");
    }
    let mut follow = here.follow("k", Since::Now);
    let mut waiting = here.follow("k", Since::Now);
    assert_eq!(follow.caught_up(), None);
    for _ in 0..5 {
        far.put("k");
    }
    let replacing = Arc::clone(&here.view);
    let ahead = far.view.state();
    let (seen, ()) = tokio::join!(revisions(&mut waiting, Revision(10)), async {
        replacing.replace(ahead.records.clone(), ahead.meta.clone());
    });
    assert_eq!(seen, [6, 7, 8, 9, 10]);
    assert_eq!(revisions(&mut follow, Revision(10)).await, [6, 7, 8, 9, 10]);
    for _ in 0..5 {
        far.put("k");
    }
    far.run(Command::TrimHistory { below: Revision(13) });
    let ahead = far.view.state();
    replacing.replace(ahead.records.clone(), ahead.meta.clone());
    assert_eq!(next(&mut follow).await.unwrap_err(), WatchError::Compacted { oldest: Revision(13) });
}

#[tokio::test]
async fn what_was_there_comes_in_pages_and_then_what_has_happened_meanwhile() {
    let mut writer = Writer::new();
    let names: Vec<String> = (0..1200).map(|n| format!("k/{n:04}")).collect();
    for name in &names {
        writer.put(name);
    }
    let mut follow = writer.follow("k/", Since::Everything);
    let (mut seen, mut meanwhile) = (Vec::new(), Vec::new());
    while follow.is_listing() {
        let page = next(&mut follow).await.unwrap();
        assert!(page.reset && page.revision == Revision(1200) && page.events.len() <= 500);
        seen.extend(page.events.iter().map(|event| (event.key().to_string(), event.revision().0)));
        meanwhile.push(writer.put("k/0600").0);
    }
    assert_eq!(seen, names.into_iter().zip(1_u64..).collect::<Vec<_>>());
    assert_eq!(meanwhile, [1201, 1202, 1203]);
    assert_eq!(revisions(&mut follow, Revision(1203)).await, meanwhile);
}

#[tokio::test]
async fn who_takes_the_pages_slowly_misses_nothing_of_what_has_happened_meanwhile() {
    let mut writer = Writer::new();
    for n in 0..600 {
        writer.put(&format!("k/{n}"));
    }
    let mut slow = writer.follow("k/", Since::Everything);
    next(&mut slow).await.unwrap();
    // More than the feed holds.
    let meanwhile: Vec<u64> = (0..5000).map(|_| writer.put("k/0").0).collect();
    assert!(next(&mut slow).await.unwrap().reset && !slow.is_listing());
    assert_eq!(revisions(&mut slow, Revision(5600)).await, meanwhile);
}

#[tokio::test]
async fn pages_are_written_once_for_all_who_begin_between_two_changes() {
    let mut writer = Writer::new();
    for n in 0..600 {
        writer.put(&format!("k/{n}"));
    }
    let mut written = Vec::new();
    for (prefix, text) in [("k/", "first"), ("k/", "second"), ("k/1", "other")] {
        let mut follow = writer.follow(prefix, Since::Everything);
        while follow.is_listing() {
            let page = next(&mut follow).await.unwrap();
            written.push(page.written(0, |_| Bytes::from_static(text.as_bytes())));
        }
    }
    assert_eq!(written, ["first", "first", "first", "first", "other"]);
    writer.put("k/0");
    let page = next(&mut writer.follow("k/", Since::Everything)).await.unwrap();
    assert_eq!(page.written(0, |_| Bytes::from_static(b"changed")), "changed");
}

#[tokio::test]
async fn who_takes_the_pages_for_too_long_is_told_and_keeps_no_old_state_alive() {
    let mut writer = Writer::new();
    for n in 0..600 {
        writer.put(&format!("k/{n}"));
    }
    let mut slow = writer.follow("k/", Since::Everything);
    next(&mut slow).await.unwrap();
    let held = Arc::downgrade(&writer.view.state());
    writer.put("k/0");
    writer.put("k/0");
    assert!(held.strong_count() > 0);
    let oldest = Revision(602);
    writer.run(Command::TrimHistory { below: oldest });
    assert_eq!(held.strong_count(), 0);
    assert_eq!(next(&mut slow).await.unwrap_err(), WatchError::Compacted { oldest });
}

#[tokio::test]
async fn those_who_follow_one_prefix_share_what_happens() {
    let mut writer = Writer::new();
    let [mut one, mut two] = [Since::Everything, Since::Everything].map(|since| writer.follow("", since));
    for follow in [&mut one, &mut two] {
        assert!(next(follow).await.unwrap().reset);
        assert!(follow.ready().await.unwrap().is_none());
    }
    writer.put("k");
    let (one_next, two_next) = (next(&mut one).await.unwrap(), next(&mut two).await.unwrap());
    assert!(Arc::ptr_eq(&one_next, &two_next));
    let make = |batch: &Batch| Bytes::from(batch.events.len().to_string());
    assert_eq!(one_next.written(0, make), two_next.written(0, |_| Bytes::from_static(b"made again")));
    writer.view.feeds().close();
    assert_eq!(next(&mut one).await.unwrap_err(), WatchError::Closed);
}

#[tokio::test]
async fn an_unreadable_state_closes_a_watch_for_good() {
    let mut writer = Writer::new();
    let revision = writer.put("k");
    let from_history = writer.follow("", Since::Revision(revision));
    let whole = Follow::everything(Arc::clone(&writer.view), "");

    let state = writer.view.state();
    let mut records = state.records.clone();
    records.insert(&state::history_key(revision), b"\xff");
    records.insert(&state::entry_key("unreadable"), b"\xff");
    writer.view.commit(records, state.meta.clone(), Some(Vec::new()));

    for mut follow in [from_history, whole] {
        assert_eq!(next(&mut follow).await.unwrap_err(), WatchError::Closed);
        assert_eq!(next(&mut follow).await.unwrap_err(), WatchError::Closed);
    }
}
