//! Finds the placeholders of nginx, Caddy, Apache and HAProxy, which Roo would send as text, in every template field.

use roo_route::fields::{self, Field};
use serde_json::Value;

use super::{Invalid, value};

/// Variable names, by Roo's placeholder for them. A name that ends with `_` or `.` is a prefix. The first match holds.
const VARIABLES: [(&str, &str); 10] = [
    ("{user}", "user remote_user"),
    ("{client_ip}", "client_ip remote remote_ binary_remote_addr realip_ proxy_ src"),
    ("{host}", "host hostport http_host server_ http.request.host"),
    ("{scheme}", "scheme request_scheme http.request.scheme"),
    ("{request_id}", "request_id uuid"),
    ("{path}", "path uri request_uri document_uri orig_uri args is_args query query_string http.request.uri"),
    ("{method}", "method request_method http.request.method"),
    ("{status}", "status err."),
    ("{header.NAME}", "header. http_"),
    ("", "port request_ upstream_ ssl_ tls_ arg_ cookie_ http. env. vars. re. labels. query. path. cookie."),
];

/// A URL with a literal placeholder cannot work. In other fields the text may be meant.
const URL_FIELDS: [&str; 2] = ["redirect.to", "rewrite.to"];

#[derive(PartialEq)]
struct ForeignPlaceholder {
    field: &'static Field,
    text: String,
    fix: String,
}

/// Refuses such a placeholder in a URL, unless the `replaced` document has it too.
pub(super) fn check(document: &Value, replaced: &dyn Fn() -> Value) -> Result<(), Invalid> {
    let before = std::cell::LazyCell::new(|| find(&replaced()));
    let is_refused = |found: &ForeignPlaceholder| URL_FIELDS.contains(&found.field.path()) && !before.contains(found);
    let Some(ForeignPlaceholder { field, text, fix }) = find(document).into_iter().find(is_refused) else {
        return Ok(());
    };
    let message = format!("{} has `{text}`, which Roo would send as it is written: {fix}", field.path());
    Err(Invalid { field: Some(field.path().to_owned()), message, hint: None })
}

/// For the canonical document of a route or a policy. Each continues a sentence that starts with its name.
pub(crate) fn warnings(document: &Value) -> impl Iterator<Item = String> + use<> {
    let warning =
        |ForeignPlaceholder { field, text, fix }| format!("sends `{text}` in {} as it is written: {fix}", field.path());
    find(document).into_iter().map(warning)
}

/// The first one of each value.
fn find(document: &Value) -> Vec<ForeignPlaceholder> {
    let mut found = Vec::new();
    for field in fields::all().iter().filter(|field| field.placeholders().is_some()) {
        for parent in value::items(field.parent().map_or(document, |parent| value::at(document, parent.path()))) {
            let value = &parent[field.name()];
            let entries = value.as_object().into_iter().flat_map(|map| map.values()).flat_map(value::items);
            // The parser has checked each `$name` against the groups of `from`.
            let has_groups = parent.get("from").is_some();
            let texts = entries.chain([value]).filter_map(Value::as_str);
            found.extend(texts.filter_map(|text| first_in(field, text, has_groups)));
        }
    }
    found
}

fn first_in(field: &'static Field, text: &str, has_groups: bool) -> Option<ForeignPlaceholder> {
    let own = field.placeholders()?;
    text.match_indices(['$', '{', '%', '\\']).find_map(|(at, _)| {
        let rest = &text[at..];
        if URL_FIELDS.contains(&field.path()) && matches!(rest.as_bytes(), [b'\\', b'0'..=b'9', ..]) {
            let fix = format!("write ${{{}}} for a group of `from`", &rest[1..2]);
            return Some(ForeignPlaceholder { field, text: rest[..2].to_owned(), fix });
        }
        if text[..at].ends_with('$') || has_groups && rest.starts_with('$') {
            return None;
        }
        let (written, name) = variable(rest)?;
        let name = name.to_ascii_lowercase();
        let is_name = |known: &str| known == name || known.ends_with(['_', '.']) && name.starts_with(known);
        let (ours, _) = VARIABLES.iter().find(|(_, names)| names.split(' ').any(is_name))?;
        let fix = match own {
            _ if own.contains(ours) && (written == *ours || written.starts_with("{header.")) => return None,
            _ if own.contains(ours) => format!("use a placeholder such as {ours}"),
            [] if has_groups => "use a group of `from`, such as $1".to_owned(),
            [] => "this field has no placeholders".to_owned(),
            _ => format!("its placeholders are {}", own.join(", ")),
        };
        Some(ForeignPlaceholder { field, text: written.to_owned(), fix })
    })
}

/// The variable at the start of `text`, and its name.
fn variable(text: &str) -> Option<(&str, &str)> {
    let forms = [("${", "}"), ("%{", "}"), ("%[", "]"), ("{", "}"), ("$", "")];
    let (open, close) = forms.into_iter().find(|(open, _)| text.starts_with(open))?;
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || !close.is_empty() && ".-".contains(c);
    let name = text[open.len()..].split(|c| !is_part(c)).next()?;
    let end = open.len() + name.len();
    text[end..].starts_with(close).then(|| (&text[..end + close.len()], name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn other_tools_placeholders_are_found_in_every_template() {
        let rewrite = |to| json!({ "rewrite": [{ "from": "^/a", "to": "/b" }, { "from": "(?<host>.*)", "to": to }] });
        let header = |value| json!({ "headers": { "response": { "add": { "x-a": ["1", value] } } } });
        let redirect = |to| json!({ "redirect": { "to": to } });
        for (document, expected) in [
            (redirect("https://new.test$request_uri"), Some("$request_uri")),
            (redirect("https://$host.test/"), Some("$host")),
            (redirect("https://{host}{path}&$filter=%5B"), None),
            (rewrite(r"/b/\1"), Some(r"\1")),
            (rewrite("/v1{uri}"), Some("{uri}")),
            (rewrite("/v1{path}"), Some("{path}")),
            (rewrite("/v1%{REQUEST_URI}"), Some("%{REQUEST_URI}")),
            (rewrite("/$host/${host}/$$uri"), None),
            (header("{uri}"), Some("{uri}")),
            (header("é${remote_addr}"), Some("${remote_addr}")),
            (header("%[src]"), Some("%[src]")),
            (header("{http.request.header.X-Id}"), Some("{http.request.header.X-Id}")),
            (header(r#"{"host": "{host}"} {header.X-Id} $5 $hosting {é \1 $"#), None),
            (json!({ "error_pages": { "url": "http://pages/$status.html" } }), Some("$status")),
            (json!({ "error_pages": { "html": "{status} {err.status_text}" } }), Some("{err.status_text}")),
            (json!({ "respond": { "body": "Hello {remote_host}" } }), Some("{remote_host}")),
        ] {
            assert_eq!(find(&document).pop().map(|found| found.text).as_deref(), expected, "{document}");
        }
    }

    #[test]
    fn only_a_new_one_in_a_url_is_refused() {
        let redirect = json!({ "redirect": { "to": "https://new.test$request_uri" } });
        assert!(check(&redirect, &|| Value::Null).is_err_and(|invalid| invalid.message.ends_with("{path}")));
        assert!(check(&redirect, &|| redirect.clone()).is_ok());
        assert!(check(&json!({ "respond": { "body": "$host" } }), &|| Value::Null).is_ok());
    }
}
