//! Whether Apache 2.4 would refuse a request, by the `.htaccess` files above its path.
//!
//! The request's method, path, query and headers count. Its client is a *stranger*, without a login and with an address that
//! no file names. A condition that Roo cannot evaluate may deny, but never grants.
//!
//! `docs/reference/htaccess.md` lists everything that is read. That list is closed: see `docs/internals/decisions.md`.
//!
//! | module | job |
//! |---|---|
//! | `syntax`, `build` | turn the text into rules |
//! | `expression`, `pattern`, `server` | read the arguments of sections |
//! | `condition`, `request` | test a request |
//! | `access`, `rewrite` | decide |

mod access;
mod build;
mod condition;
mod expression;
mod pattern;
mod request;
mod rewrite;
mod server;
mod syntax;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use percent_encoding::percent_decode_str;

use self::access::Section;
use self::condition::Condition;
use self::request::{Assignment, Request};
use self::rewrite::{Outcome, Rewrites};
use self::syntax::Line;
use crate::fastcgi::SCRIPT_SUFFIX;

/// The name of the file.
pub const NAME: &str = ".htaccess";

/// A longer file counts as [unreadable](Htaccess::unreadable).
pub const BYTES_MAX: u64 = 8 << 20;

/// The access rules of one file.
#[derive(Default)]
pub struct Htaccess {
    sections: Vec<Section>,
    assignments: Vec<Assignment>,
    /// `RedirectMatch 403` and `RedirectMatch 404`.
    refusals: Vec<(Condition, Line)>,
    rewrites: Option<Rewrites>,
    understanding: Understanding,
}

#[derive(Clone, Copy, Default)]
enum Understanding {
    #[default]
    Whole,
    /// This line has the first condition that Roo cannot evaluate. It denies only the requests that it may concern.
    Except(Line),
    /// The file cannot be read, or this line is invalid. Apache would answer 500 for the whole directory.
    Nothing(Option<Line>),
}

/// An `.htaccess` file above a path.
#[derive(Clone)]
pub struct FileAbove {
    /// How many bytes of the path name its directory, with the final slash.
    pub directory_bytes: usize,
    /// Its content.
    pub rules: Arc<Htaccess>,
}

/// A path below the route's directory, with the `.htaccess` files that concern it.
#[derive(Clone, Copy)]
pub struct Located<'a> {
    /// Decoded, and without a first slash. That of a directory is empty or ends with a slash.
    pub path: &'a str,
    /// From the top.
    pub above: &'a [FileAbove],
}

/// The path of a URL that has led to another file, such as `/blog/7` to `index.php`.
#[derive(Clone, Copy)]
pub struct RequestedPath<'a> {
    /// See [`url_path`].
    pub url: &'a str,
    /// As in Apache, the path ends with its first name that is no directory: `blog`, if there is no such directory.
    pub located: Located<'a>,
}

/// How a request has led to a file.
#[derive(Clone, Copy)]
pub enum FoundBy<'a> {
    /// The URL names the file. This is the `PATH_INFO` that follows the name of a script, or the empty text.
    Name(&'a str),
    /// The file is the index of the requested directory.
    Index(RequestedPath<'a>),
    /// The route has tried the file in place of the requested one.
    Substitute(RequestedPath<'a>),
    /// The file is the script for all paths.
    FrontScript(RequestedPath<'a>),
}

/// The headers of a request.
pub trait Headers {
    /// All values of the header with this name in lower case, joined by `, `. Empty if there is none.
    fn value(&self, name: &str) -> Vec<u8>;
}

/// What conditions may test, besides the path.
#[derive(Clone, Copy)]
pub struct Visit<'a> {
    /// Such as `GET`.
    pub method: &'a str,
    /// As the client sent it. Without it, a test of the host is unknown.
    pub host: Option<&'a [u8]>,
    /// Without it, a test of `%{HTTPS}` is unknown.
    pub is_https: Option<bool>,
    /// The path and query, as the client sent them. Without them, the client asks for the file's own path.
    pub target: Option<&'a str>,
    /// Not decoded.
    pub query: &'a str,
    /// Those of the request.
    pub headers: &'a dyn Headers,
    /// The route's directory, with a final slash.
    pub root: &'a str,
    /// If the client has passed a login of the route: the path that this login protects, in the form of [`Located::path`].
    /// The login counts in the `.htaccess` files at and above that path.
    pub login_prefix: Option<&'a str>,
    /// The same for an allow list.
    pub allow_list_prefix: Option<&'a str>,
}

/// The result of [`judge`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// `None` if the file is served.
    pub denial: Option<Denial>,
    /// Whether a request with other headers might get another result.
    pub depends_on_header: bool,
}

/// Why a request does not get a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The access directives say so.
    Denied,
    /// This `RewriteRule` says so.
    Refused(FileLine),
    /// A `RewriteRule` would refuse the file, and an earlier one has something else answer for it.
    Rewritten(Box<Rewrite>),
    /// A directive may say so.
    NotUnderstood(Unevaluated),
}

/// A `RewriteRule` that applies to a request, and that Roo does not perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rewrite {
    /// Where it stands.
    pub rule: FileLine,
    /// In the form of [`Located::path`]. Variables in it are not replaced.
    target: String,
    /// Whether Apache runs no rewrite rules for the target.
    is_final: bool,
}

/// A line of an `.htaccess` file. As text, it is such as `line 3 of /srv/.htaccess`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLine {
    file: String,
    line: Line,
}

/// A line that Roo cannot evaluate, or a file that it cannot read. As text, it is a clause that says so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unevaluated {
    file: String,
    line: Option<Line>,
}

impl Htaccess {
    /// `None` if the text has no directive that Roo reads.
    pub fn parse(text: &str) -> Option<Htaccess> {
        let file = match syntax::parse(text).and_then(|directives| build::htaccess(&directives)) {
            Ok(file) => file,
            Err(line) => {
                return Some(Htaccess { understanding: Understanding::Nothing(Some(line)), ..Self::default() });
            }
        };

        let is_empty = file.sections.is_empty() && file.assignments.is_empty() && file.refusals.is_empty();
        (!is_empty || file.rewrites.is_some()).then_some(file)
    }

    /// Stands for a file that exists and cannot be read. It denies everything below it.
    pub fn unreadable() -> Htaccess {
        Htaccess { understanding: Understanding::Nothing(None), ..Htaccess::default() }
    }

    /// Its first line that Roo cannot evaluate. `directory` is that of the file, with a final slash.
    pub fn unevaluated(&self, directory: &str) -> Option<Unevaluated> {
        match self.understanding {
            Understanding::Whole => None,
            Understanding::Except(line) => Some(Unevaluated::new(directory, "", Some(line))),
            Understanding::Nothing(line) => Some(Unevaluated::new(directory, "", line)),
        }
    }
}

/// Judges a request that has led to `file`, which exists.
///
/// If the URL does not name the file, Apache judges the requested path first, and then a request for the file. So does Roo.
pub fn judge<'a>(visit: &'a Visit<'a>, file: Located<'a>, found_by: FoundBy<'a>) -> Judgement {
    let (requested, path_info) = match found_by {
        FoundBy::Name(path_info) => (None, path_info),
        FoundBy::Index(path) | FoundBy::Substitute(path) | FoundBy::FrontScript(path) => (Some(path), ""),
    };
    if file.above.is_empty() && requested.is_none_or(|path| path.located.above.is_empty()) {
        return Judgement::default();
    }

    let mut for_file = Request::for_file(visit, file, ["/", file.path, path_info].concat().into());
    let mut for_url = requested.map(|path| Request::for_url(visit, path.located, path.url));
    if let Some(for_url) = &mut for_url {
        for_url.assign_variables();
        for_file.is_redirected = !matches!(found_by, FoundBy::Index(_));
        for_file.inherit_variables(for_url, if for_file.is_redirected { "redirect_" } else { "" });
    }
    for_file.assign_variables();

    let front_url = for_url.as_ref().filter(|_| matches!(found_by, FoundBy::FrontScript(_)));
    let passes = || for_url.iter().chain([&for_file]);
    let denial = passes().find_map(denial).or_else(|| denial_by_rewrite(&for_file, front_url));
    Judgement { denial, depends_on_header: passes().any(Request::has_read_header) }
}

/// By everything but the rewrite rules.
fn denial(request: &Request<'_>) -> Option<Denial> {
    for (directory, file) in request.located.files() {
        if let Understanding::Nothing(line) = file.understanding {
            return Some(Denial::NotUnderstood(Unevaluated::new(request.root(), directory, line)));
        }
    }

    let is_refused = || {
        request.located.files().any(|(directory, file)| {
            request.enter(directory);
            file.refusals.iter().any(|(condition, line)| request.test(condition, *line) != Some(false))
        })
    };
    (access::denies(request) || is_refused()).then(|| request.denial())
}

/// `front_url` is the request for the URL, if the file is the script for all paths.
fn denial_by_rewrite(for_file: &Request<'_>, front_url: Option<&Request<'_>>) -> Option<Denial> {
    let denial = match rewrite::outcome(for_file) {
        Outcome::Served => return None,
        Outcome::Refused(denial) => denial,
        Outcome::Rewritten(rewrite) => Denial::Rewritten(Box::new(rewrite)),
    };

    // With `[END]`, a file may refuse the URL `/index.php`, and still run that script for all other paths.
    match front_url.map(rewrite::outcome) {
        Some(Outcome::Served) => None,
        Some(Outcome::Rewritten(rewrite)) if rewrite.is_final && rewrite.leads_to(for_file.located.path) => None,
        _ => Some(denial),
    }
}

/// The path of a request as Apache tests it: decoded, with merged slashes, and without `.` and `..` segments.
pub fn url_path(path: &str) -> Cow<'_, str> {
    // For a short path, this is several times faster than `contains` with a string.
    let has_odd_segment = path.as_bytes().array_windows().any(|pair| matches!(pair, b"//" | b"/."));
    if !has_odd_segment && !path.contains('%') {
        return path.into();
    }

    let mut names: Vec<Cow<'_, str>> = Vec::new();
    let mut is_directory = false;
    for segment in path.split('/') {
        let name = percent_decode_str(segment).decode_utf8_lossy();
        is_directory = matches!(&*name, "" | "." | "..");
        if name == ".." {
            names.pop();
        } else if !is_directory {
            names.push(name);
        }
    }

    let slash = if is_directory && !names.is_empty() { "/" } else { "" };
    ["/", &names.join("/"), slash].concat().into()
}

impl<'a> Located<'a> {
    /// Each file with its directory, from the top.
    fn files(self) -> impl DoubleEndedIterator<Item = (&'a str, &'a Htaccess)> {
        self.above.iter().map(move |file| (&self.path[..file.directory_bytes], &*file.rules))
    }
}

impl<'a> Visit<'a> {
    /// A browser's `GET`, for callers that have no request. It names no host and no scheme.
    pub fn ordinary(root: &'a str) -> Visit<'a> {
        Visit {
            method: "GET",
            host: None,
            is_https: None,
            target: None,
            query: "",
            headers: &BrowserHeaders,
            root,
            login_prefix: None,
            allow_list_prefix: None,
        }
    }
}

struct BrowserHeaders;

impl Headers for BrowserHeaders {
    fn value(&self, name: &str) -> Vec<u8> {
        let value = match name {
            "user-agent" => "Mozilla/5.0",
            "accept" => "*/*",
            "accept-encoding" => "gzip",
            "accept-language" => "en",
            _ => "",
        };
        value.into()
    }
}

impl Rewrite {
    /// Whether its target is this file, or this script with a `PATH_INFO`. `path` has the form of [`Located::path`].
    pub fn leads_to(&self, path: &str) -> bool {
        let rest = self.target.strip_prefix(path);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/') && path.ends_with(SCRIPT_SUFFIX))
    }
}

impl FileLine {
    fn new(root: &str, directory: &str, line: Line) -> FileLine {
        FileLine { file: [root, directory, NAME].concat(), line }
    }
}

impl fmt::Display for FileLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} of {}", self.line, self.file.escape_debug())
    }
}

impl Unevaluated {
    /// For every line that Roo cannot evaluate.
    pub const FIX: &'static str = "correct or remove it, as the manual's page on .htaccess describes; or set \
        files.htaccess to false, and protect private paths with routes";

    /// The clause of one in a longer `message`. Nodes send each other only such texts.
    pub fn clause_in(message: &str) -> Option<&str> {
        let start = message.find("Roo cannot ")?;
        message.get(start..message.rfind(NAME)? + NAME.len())
    }

    fn new(root: &str, directory: &str, line: Option<Line>) -> Unevaluated {
        Unevaluated { file: [root, directory, NAME].concat(), line }
    }
}

impl fmt::Display for Unevaluated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.escape_debug();
        match self.line {
            Some(line) => write!(f, "Roo cannot evaluate line {line} of {file}"),
            None => write!(f, "Roo cannot read {file}"),
        }
    }
}
