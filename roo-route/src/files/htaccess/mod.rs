//! Whether Apache 2.4 would send a file to a *stranger*, by the `.htaccess` files above it.
//!
//! A stranger sends `GET` without a login, from an address and with a browser that no file names, and sends no optional
//! header such as `Referer`. The host and the target are those of the [`Visit`]. Only the access directives
//! count: `Require`, `AuthMerging`, `Order`, `Allow`, `Deny` and `Satisfy`, with the sections around them. A condition that Roo
//! cannot evaluate may deny, but never grants.
//!
//! As in Apache, the sections apply in this order: each directory from the top, then `<Files>`, then `<If>`. A section with a
//! `Require` replaces all earlier ones, and so does a section with any of `Order`, `Allow`, `Deny` and `Satisfy`.

mod build;
mod condition;
mod expression;
mod server;
mod syntax;

use std::borrow::Borrow;

use self::condition::{Assignment, Condition, Request};

/// The name of the file.
pub const NAME: &str = ".htaccess";

/// A longer file counts as [not understood](Htaccess::not_understood).
pub const BYTES_MAX: u64 = 8 << 20;

/// The access directives of one file.
pub struct Htaccess {
    sections: Vec<Section>,
    assignments: Vec<Assignment>,
    /// If not, Apache would answer 500 for the whole directory.
    is_understood: bool,
}

/// What is known about the request for a file. `roo site publish` knows neither part.
#[derive(Clone, Copy, Default)]
pub struct Visit<'a> {
    /// As the client sent it. Without it, a test of the host is unknown.
    pub host: Option<&'a [u8]>,
    /// The path and query, as the client sent them. Without them, the client asks for the file's own path.
    pub target: Option<&'a str>,
}

/// Why a stranger does not get a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The access directives say so.
    Denied,
    /// An `.htaccess` file cannot be read, or has an invalid access directive.
    NotUnderstood,
}

/// The access directives that stand directly in the file, or in one `<Files>` or `<If>`.
struct Section {
    stage: Stage,
    condition: Condition,
    hosts: Option<HostRules>,
    /// Any of them grants access.
    requirements: Vec<Requirement>,
    merging: Option<Merging>,
}

/// When Apache applies a section.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Directory,
    Files,
    If,
}

/// `Order`, `Allow`, `Deny` and `Satisfy`.
#[derive(Default)]
struct HostRules {
    /// `Order allow,deny`.
    denies_by_default: bool,
    allow: Vec<Condition>,
    deny: Vec<Condition>,
    /// `Satisfy any`.
    is_sufficient: bool,
}

/// A `Require`, or a section of them.
enum Requirement {
    Test(Condition),
    /// It stands in a `<Limit>` for other methods than `GET`.
    OtherMethod,
    Not(Box<Requirement>),
    All(Vec<Requirement>),
    Any(Vec<Requirement>),
}

/// `AuthMerging`.
#[derive(Clone, Copy)]
enum Merging {
    Off,
    And,
    Or,
}

/// The result of a [`Requirement`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Granted,
    Denied,
    Neutral,
    /// Denied, and also under a negation.
    Unknown,
}

/// What the sections so far say about a request.
#[derive(Clone, Copy)]
struct Access {
    is_host_allowed: bool,
    is_either_sufficient: bool,
    verdict: Verdict,
}

impl Htaccess {
    /// `None` if the text has no access directive.
    pub fn parse(text: &str) -> Option<Htaccess> {
        let built = syntax::parse(text).and_then(|directives| build::htaccess(&directives));
        let Some(file) = built else { return Some(Htaccess::not_understood()) };
        (!file.sections.is_empty() || !file.assignments.is_empty()).then_some(file)
    }

    /// Stands for a file that exists and cannot be read. It denies everything below it.
    pub fn not_understood() -> Htaccess {
        Htaccess { sections: Vec::new(), assignments: Vec::new(), is_understood: false }
    }
}

/// Judges the file at `path`, which has no first slash. That of a directory is empty or ends with a slash. `files` are those of
/// the directories on the path, from the top.
pub fn denial<T: Borrow<Htaccess>>(files: &[T], path: &str, visit: Visit<'_>) -> Option<Denial> {
    if files.is_empty() {
        return None;
    }
    if files.iter().any(|file| !file.borrow().is_understood) {
        return Some(Denial::NotUnderstood);
    }

    let assignments = files.iter().flat_map(|file| &file.borrow().assignments);
    let request = Request::new(path, visit, assignments);
    let mut access = Access { is_host_allowed: true, is_either_sufficient: false, verdict: Verdict::Granted };
    let mut may_be_denied = false;

    for stage in [Stage::Directory, Stage::Files, Stage::If] {
        let sections = files.iter().flat_map(|file| &file.borrow().sections);
        for section in sections.filter(|section| section.stage == stage) {
            match section.condition.holds(&request) {
                Some(true) => access = section.apply(access, &request),
                Some(false) => {}
                None => may_be_denied |= !section.apply(access, &request).is_granted(),
            }
        }
    }
    (may_be_denied || !access.is_granted()).then_some(Denial::Denied)
}

impl Section {
    fn apply(&self, mut access: Access, request: &Request<'_>) -> Access {
        if let Some(hosts) = &self.hosts {
            access.is_host_allowed = hosts.allow(request);
            access.is_either_sufficient = hosts.is_sufficient;
        }

        let own = Requirement::any(&self.requirements, request);
        let both = [access.verdict].into_iter().chain(own);
        access.verdict = match self.merging {
            None if self.requirements.is_empty() => access.verdict,
            None | Some(Merging::Off) => own.unwrap_or(Verdict::Granted),
            Some(Merging::And) => Verdict::first_of(both, Verdict::ALL),
            Some(Merging::Or) => Verdict::first_of(both, Verdict::ANY),
        };
        access
    }
}

impl HostRules {
    fn allow(&self, request: &Request<'_>) -> bool {
        let is_allowed = self.allow.iter().any(|client| client.holds(request) == Some(true));
        let is_denied = self.deny.iter().any(|client| client.holds(request) != Some(false));
        if self.denies_by_default { is_allowed && !is_denied } else { is_allowed || !is_denied }
    }
}

impl Requirement {
    /// `None` if it is only for other methods.
    fn verdict(&self, request: &Request<'_>) -> Option<Verdict> {
        match self {
            Requirement::OtherMethod => None,
            Requirement::Test(condition) => Some(match condition.holds(request) {
                Some(true) => Verdict::Granted,
                Some(false) => Verdict::Denied,
                None => Verdict::Unknown,
            }),
            // A negation never grants by itself.
            Requirement::Not(inner) => inner.verdict(request).map(|verdict| match verdict {
                Verdict::Granted | Verdict::Unknown => Verdict::Denied,
                Verdict::Denied | Verdict::Neutral => Verdict::Neutral,
            }),
            Requirement::All(all) => {
                let verdicts = all.iter().map(|one| one.verdict(request).unwrap_or(Verdict::Granted));
                all.iter().any(Requirement::is_for_get).then(|| Verdict::first_of(verdicts, Verdict::ALL))
            }
            Requirement::Any(any) => Requirement::any(any, request),
        }
    }

    fn any(any: &[Requirement], request: &Request<'_>) -> Option<Verdict> {
        let verdicts = any.iter().filter_map(|one| one.verdict(request));
        any.iter().any(Requirement::is_for_get).then(|| Verdict::first_of(verdicts, Verdict::ANY))
    }

    fn is_for_get(&self) -> bool {
        match self {
            Requirement::OtherMethod => false,
            Requirement::Test(_) => true,
            Requirement::Not(inner) => inner.is_for_get(),
            Requirement::All(inner) | Requirement::Any(inner) => inner.iter().any(Requirement::is_for_get),
        }
    }
}

impl Verdict {
    /// Which verdict wins in `<RequireAll>`.
    const ALL: [Verdict; 4] = [Verdict::Denied, Verdict::Unknown, Verdict::Granted, Verdict::Neutral];
    /// Which verdict wins in `<RequireAny>`.
    const ANY: [Verdict; 4] = [Verdict::Granted, Verdict::Unknown, Verdict::Denied, Verdict::Neutral];

    fn first_of(verdicts: impl Iterator<Item = Verdict>, order: [Verdict; 4]) -> Verdict {
        verdicts.min_by_key(|verdict| order.iter().position(|other| other == verdict)).unwrap_or(Verdict::Neutral)
    }
}

impl Access {
    fn is_granted(self) -> bool {
        let is_authorized = self.verdict == Verdict::Granted;
        if self.is_either_sufficient {
            self.is_host_allowed || is_authorized
        } else {
            self.is_host_allowed && is_authorized
        }
    }
}
