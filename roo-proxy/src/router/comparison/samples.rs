//! Finds one text for each combination of regular expressions that a text can match.
//!
//! For `^/admin` and `\.css$`, the paths are `/`, `/.css`, `/admin` and `/admin.css`. The search runs the automata of all
//! expressions side by side over every byte, shortest texts first, and visits each combination of their states once.

use std::collections::{BTreeSet, HashSet, VecDeque};

use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::{start, syntax};
use regex_automata::{Anchored, MatchKind};

/// The most transitions of all automata together.
const STEPS_MAX: usize = 8_000_000;
/// The most combinations of states.
const STATES_MAX: usize = 50_000;
/// For the states of one automaton.
const CACHE_BYTES: usize = 256 << 10;

/// Ordinary characters come first, so that a sample has an unusual one only if it needs it.
const PATH_BYTES: &[u8] =
    b"abcdefghijklmnopqrstuvwxyz0123456789/-_.~ABCDEFGHIJKLMNOPQRSTUVWXYZ!$&'()*+,=:@%[]^`{|}\"<>";

/// What the expressions test.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Text {
    /// It starts with `/`, and has neither an empty segment nor one that ends with a dot.
    Path,
    /// Of a header or a query parameter.
    Value,
}

struct Automaton {
    dfa: DFA,
    cache: Cache,
}

/// What the automata know after some text.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct State {
    /// The automata that may still match, by their places.
    running: Vec<(usize, LazyStateID)>,
    matched: BTreeSet<usize>,
    /// The last byte of a path, if that is `/` or `.`.
    separator: Option<u8>,
}

struct Search {
    automata: Vec<Automaton>,
    text: Text,
    steps_left: usize,
}

/// `None` if there are too many combinations.
pub(super) fn of_combinations(patterns: &BTreeSet<String>, text: Text) -> Option<Vec<Vec<u8>>> {
    let automata = patterns.iter().map(|pattern| Automaton::new(pattern)).collect::<Option<_>>()?;
    let mut search = Search { automata, text, steps_left: STEPS_MAX };
    let alphabet: Vec<u8> = match text {
        Text::Path => PATH_BYTES.to_vec(),
        Text::Value => PATH_BYTES.iter().chain(b" #;?\\").copied().chain(0x80..=0xff).collect(),
    };

    let (first, start) = search.start()?;
    let mut visited = HashSet::from([first.clone()]);
    let mut queue = VecDeque::from([(first, start)]);
    let mut combinations = HashSet::new();
    let mut samples = Vec::new();

    while let Some((state, sample)) = queue.pop_front() {
        if state.separator != Some(b'.') && combinations.insert(search.matches_at_end(&state)?) {
            samples.push(sample.clone());
        }

        for byte in alphabet.iter().copied().filter(|byte| *byte != b'/' || state.separator.is_none()) {
            let next = search.next(&state, byte)?;
            if !visited.contains(&next) {
                visited.insert(next.clone());
                queue.push_back((next, [&sample[..], &[byte]].concat()));
            }
        }
        if visited.len() > STATES_MAX {
            return None;
        }
    }
    Some(samples)
}

impl Automaton {
    /// With the syntax of [`roo_route::policy::Pattern`].
    fn new(pattern: &str) -> Option<Automaton> {
        // Clearing a full cache would renumber the states, so the automaton fails instead.
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .unicode_word_boundary(true)
            .cache_capacity(CACHE_BYTES)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder()
            .configure(config)
            .syntax(syntax::Config::new().utf8(false).dot_matches_new_line(true))
            .thompson(thompson::Config::new().utf8(false).which_captures(WhichCaptures::None))
            .build(pattern)
            .ok()?;
        Some(Automaton { cache: dfa.create_cache(), dfa })
    }
}

impl Search {
    /// The shortest text, and the state after it.
    fn start(&mut self) -> Option<(State, Vec<u8>)> {
        let config = start::Config::new().anchored(Anchored::No);
        let mut state = State::default();
        for (place, Automaton { dfa, cache }) in self.automata.iter_mut().enumerate() {
            state.running.push((place, dfa.start_state(cache, &config).ok()?));
        }

        match self.text {
            Text::Path => Some((self.next(&state, b'/')?, b"/".to_vec())),
            Text::Value => Some((state, Vec::new())),
        }
    }

    fn next(&mut self, state: &State, byte: u8) -> Option<State> {
        self.steps_left = self.steps_left.checked_sub(state.running.len() + 1)?;
        let is_separator = self.text == Text::Path && matches!(byte, b'/' | b'.');
        let mut next =
            State { running: Vec::new(), matched: state.matched.clone(), separator: is_separator.then_some(byte) };

        for &(place, id) in &state.running {
            let Automaton { dfa, cache } = &mut self.automata[place];
            let id = dfa.next_state(cache, id, byte).ok()?;
            if id.is_match() {
                next.matched.insert(place);
            } else if !id.is_dead() && !id.is_quit() {
                next.running.push((place, id));
            }
        }
        Some(next)
    }

    /// The expressions that match if the text ends here.
    fn matches_at_end(&mut self, state: &State) -> Option<BTreeSet<usize>> {
        let mut matched = state.matched.clone();
        for &(place, id) in &state.running {
            let Automaton { dfa, cache } = &mut self.automata[place];
            if dfa.next_eoi_state(cache, id).ok()?.is_match() {
                matched.insert(place);
            }
        }
        Some(matched)
    }
}
