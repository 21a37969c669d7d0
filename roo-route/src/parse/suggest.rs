//! Suggests what a user meant by an unknown flag, field or label.

/// The most suggestions for one name.
const SUGGESTIONS_MAX: usize = 3;
const NAME_BYTES_MAX: usize = 64;
const TYPOS_MAX: usize = 2;
/// A shorter word must match a whole word, and not only its start.
const PREFIX_BYTES_MIN: usize = 3;

/// A known flag, field or label that [`closest`] may suggest.
#[derive(Debug)]
pub struct Candidate<'a, T> {
    value: T,
    names: Vec<&'a str>,
    common_names: Vec<&'a str>,
}

impl<'a, T> Candidate<'a, T> {
    /// `names` are the spellings of `value` in Roo. `common_names` are what other proxies and their users call it.
    pub fn new(value: T, names: impl IntoIterator<Item = &'a str>, common_names: &[&'a str]) -> Self {
        Self { value, names: names.into_iter().collect(), common_names: common_names.to_vec() }
    }

    fn likeness(&self, typed: &str) -> Option<Likeness> {
        let typed_words = words(typed);
        let folded = typed_words.concat();
        let edits = |name: &&str| strsim::osa_distance(&words(name).concat(), &folded);

        let own_edits = self.names.iter().map(edits).min()?;
        let common_edits = self.common_names.iter().map(edits).min().unwrap_or(usize::MAX);
        if own_edits == 0 {
            return Some(Likeness::Name);
        }
        if common_edits == 0 {
            return Some(Likeness::CommonName);
        }

        let typos = own_edits.min(common_edits);
        if typos <= (folded.len() / 4).min(TYPOS_MAX) {
            return Some(Likeness::Typo(typos));
        }

        if self.names.iter().any(|name| has_all_words(name, &typed_words)) {
            return Some(Likeness::PartOfName);
        }

        let is_typed = |name: &&str| words(name).iter().all(|word| typed_words.contains(word));
        self.common_names.iter().any(is_typed).then_some(Likeness::HasCommonName)
    }
}

/// How a typed name resembles a candidate. The closest kind comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    /// `responseTimeout` for `response_timeout`.
    Name,
    /// `whitelist` for `allow_clients`.
    CommonName,
    /// `alow_clients` for `allow_clients`, with the number of edits.
    Typo(usize),
    /// `email` for `acme-email`.
    PartOfName,
    /// `my_whitelist` for `allow_clients`.
    HasCommonName,
}

/// Up to three candidates that `typed` most likely means, all equally close. Case and separators do not matter.
pub fn closest<'a, T>(typed: &str, candidates: impl IntoIterator<Item = Candidate<'a, T>>) -> Vec<T> {
    if typed.len() > NAME_BYTES_MAX || words(typed).is_empty() {
        return Vec::new();
    }

    let mut similar: Vec<(Likeness, Candidate<'a, T>)> =
        candidates.into_iter().filter_map(|candidate| Some((candidate.likeness(typed)?, candidate))).collect();
    let best = similar.iter().map(|(likeness, _)| *likeness).min();
    similar.retain(|(likeness, _)| Some(*likeness) == best);

    // The typed words say most about a short name.
    if best == Some(Likeness::PartOfName) {
        similar.sort_by_key(|(_, candidate)| candidate.names.iter().map(|name| words(name).len()).min());
    }
    similar.into_iter().take(SUGGESTIONS_MAX).map(|(_, candidate)| candidate.value).collect()
}

/// `a`, `a or b`, or `a, b or c`.
pub fn alternatives(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut names: Vec<String> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} or {last}", names.join(", ")) }
}

/// If `typed` switches on a feature in other proxies that every route of Roo has, a sentence that says so.
pub fn needs_no_setting(typed: &str) -> Option<&'static str> {
    match words(typed).concat().as_str() {
        "websocket" | "websockets" | "ws" => Some("WebSockets work on every route, without a setting"),
        "ssl" | "https" | "forcessl" | "forcehttps" | "httpsredirect" | "letsencrypt" | "certresolver" => {
            Some("an HTTPS route gets its certificate and its redirect from HTTP without a setting")
        }
        _ => None,
    }
}

/// The words of a flag, a field or a label in lower case, without the `roo` that starts a label.
fn words(name: &str) -> Vec<String> {
    let parts = name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    parts.map(str::to_lowercase).skip_while(|word| word == "roo").collect()
}

fn has_all_words(name: &str, typed_words: &[String]) -> bool {
    let own_words = words(name);
    typed_words.iter().all(|typed| {
        own_words.iter().any(|own| own == typed || typed.len() >= PREFIX_BYTES_MIN && own.starts_with(typed.as_str()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suggested(typed: &str) -> Vec<&'static str> {
        let names = ["acme-dns-key", "acme-email", "acme-key", "acme-eab", "docker-ca", "swarm"];
        let common_names = |name| if name == "swarm" { &["docker"][..] } else { &[] };
        closest(typed, names.map(|name| Candidate::new(name, [name], common_names(name))))
    }

    #[test]
    fn only_the_closest_kind_of_match_is_suggested() {
        assert_eq!(suggested("--acmeEmail"), ["acme-email"]);
        assert_eq!(suggested("--docker"), ["swarm"]);
        assert_eq!(suggested("acme-emial"), ["acme-email"]);
        assert_eq!(suggested("--email"), ["acme-email"]);
        assert_eq!(suggested("providers.docker"), ["swarm"]);
    }

    #[test]
    fn at_most_three_names_are_suggested_with_the_shortest_first() {
        assert_eq!(suggested("key"), ["acme-key", "acme-dns-key"]);
        assert_eq!(alternatives(suggested("acme")), "acme-email, acme-key or acme-eab");
    }

    #[test]
    fn an_unrelated_name_gets_no_suggestion() {
        for typed in ["verbose", "--", "", &"acme-".repeat(100)] {
            assert!(suggested(typed).is_empty(), "{typed}");
        }
    }
}
