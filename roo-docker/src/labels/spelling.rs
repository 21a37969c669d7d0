//! Finds the label that an unknown one was meant to be.

use roo_route::fields::{self, Field};
use roo_route::parse::suggest::{self, Candidate};

use super::{Fault, guards, key_form, legacy, native, settings};

/// The fault of a label that is not known.
pub(super) fn unknown(label: &str) -> Fault {
    match meant(label) {
        Some(nearest) if guards::may_restrict(&nearest) => Fault::UnknownGuard { nearest },
        Some(nearest) if may_be_suggested(&nearest) => Fault::UnknownNear { nearest },
        Some(nearest) => Fault::UnknownNear { nearest: suggestions(label).into_iter().next().unwrap_or(nearest) },
        None => Fault::Unknown { advice: advice(label) },
    }
}

/// The label that was most likely meant. `None`: nobody can tell, so it may be one that keeps people out.
pub(super) fn meant(label: &str) -> Option<String> {
    if let Some(rest) = strip_prefix_ignore_case("com.", label) {
        let is_key = strip_prefix_ignore_case(native::HOST, rest).is_some();
        return meant(rest).or_else(|| is_key.then(|| format!("{}<host>:<scheme>", key_form::PREFIX)));
    }
    let Some(rest) = strip_prefix_ignore_case(native::ROUTES, label) else {
        return closest_label(label).map(str::to_owned);
    };
    // The name of a route is kept as it was written.
    if let Some((group, rest)) = native::split(&format!("{}{rest}", native::ROUTES)) {
        return closest_label(&rest).filter(|name| native::is_of_a_route(name)).map(|name| group.label(name));
    }
    // Without the name of a route nobody knows which one a guard was meant for.
    let nearest = closest_label(&format!("roo.{rest}")).filter(|name| !guards::may_restrict(name));
    nearest.map(|_| native::HOST_OF_NO_NAME.to_owned())
}

/// The rest of `label` after the case-insensitive prefix `start`.
fn strip_prefix_ignore_case<'a>(start: &str, label: &'a str) -> Option<&'a str> {
    let (begin, rest) = label.split_at_checked(start.len())?;
    begin.eq_ignore_ascii_case(start).then_some(rest)
}

fn closest_label(label: &str) -> Option<&'static str> {
    by_other_name(label).or_else(|| by_spelling(label))
}

/// The label of the field that has this name in a document or as a flag: `roo.limit` for `roo.rate-limit`.
fn by_other_name(label: &str) -> Option<&'static str> {
    let name = strip_prefix_ignore_case("roo.", label)?;
    let stream =
        ["tcp", "udp"].into_iter().find_map(|own| Some((own, strip_prefix_ignore_case(own, name)?.strip_prefix('.')?)));
    let (transport, name) = stream.unwrap_or(("http", name));
    let is_map = |field: &&Field| field.entry_name().is_some();
    let field = fields::find(name).or_else(|| fields::find(name.rsplit_once('.')?.0).filter(is_map))?;
    let label_of = |field: &Field| settings::of(transport).find(|known| known.field == field);
    let main = || field.shorthand().or_else(|| field.children().find(|child| child.is_required()));
    label_of(field).or_else(|| label_of(main()?)).map(|known| known.row.label)
}

/// The known label that is the most like it, whatever its capitals.
fn by_spelling(label: &str) -> Option<&'static str> {
    let lower = label.to_ascii_lowercase();
    let distance = |name: &str| match name.split_once(".<") {
        // The last part is the user's own, such as the name of a header.
        Some((fixed, _)) => {
            let start: Vec<&str> = lower.split('.').take(fixed.split('.').count()).collect();
            strsim::damerau_levenshtein(&start.join("."), fixed)
        }
        None if lower.len().abs_diff(name.len()) > TYPOS_MAX * size_of::<char>() => usize::MAX,
        None => strsim::damerau_levenshtein(&lower, &name.to_ascii_lowercase()),
    };
    let nearest = native::names().chain(legacy::ALL).min_by_key(|name| distance(name))?;
    // Any short word is a few slips away from another one.
    let slips = TYPOS_MAX.min((nearest.len() - "roo.".len()).div_ceil(4));
    // Who writes `roo.mtls.ca` means the certificates of clients rather than those of the service.
    let is_plain = lower.starts_with("roo.tls.") || !nearest.starts_with("roo.tls.");
    (is_plain && distance(nearest) <= slips).then_some(nearest)
}

/// What to tell the user about a label that is no misspelling of a known one. It is a guess, so the routes stay closed.
fn advice(label: &str) -> String {
    if let Some(sentence) = suggest::needs_no_setting(label) {
        return format!("Remove the label: {sentence}");
    }

    let quoted: Vec<String> = suggestions(label).iter().map(|name| format!("'{name}'")).collect();
    if quoted.is_empty() {
        return "The manual's page docs/reference/labels.md lists all labels".to_owned();
    }
    format!("Did you mean {}?", suggest::alternatives(quoted))
}

/// Up to three labels that `label` may stand for, of the same route and transport.
fn suggestions(label: &str) -> Vec<String> {
    let (group, general) = native::split(label).unwrap_or_else(|| (native::Group::first(), label.to_owned()));
    let stream_prefix = |name: &str| ["roo.tcp.", "roo.udp."].into_iter().find(|prefix| name.starts_with(prefix));
    let prefix = stream_prefix(&general);

    let known = native::names().filter(|name| stream_prefix(name) == prefix && may_be_suggested(name));
    let known = known.filter(|name| group.name().is_none() || native::is_of_a_route(name));
    let candidates =
        known.map(|name| Candidate::new(name, [name.trim_start_matches(prefix.unwrap_or(""))], common_names(name)));

    let typed = general.trim_start_matches(prefix.unwrap_or(""));
    suggest::closest(typed, candidates).into_iter().map(|name| group.label(name)).collect()
}

fn may_be_suggested(label: &str) -> bool {
    let field = native::general(label).and_then(|general| settings::field_of(&general));
    field.is_none_or(Field::may_be_suggested)
}

fn common_names(label: &str) -> &'static [&'static str] {
    match label {
        native::HOST => &["domain", "hostname", "server name", "virtual host", "rule"],
        _ => settings::field_of(label).map_or(&[], Field::common_names),
    }
}

/// More slips than this and the nearest name is a guess of ours rather than the user's intent.
const TYPOS_MAX: usize = 2;
