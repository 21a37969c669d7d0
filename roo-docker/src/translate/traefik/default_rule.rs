//! Traefik's `defaultRule`: a Go template for the rule of routers that have none.

use super::declared::Declared;
use crate::labels::description::Description;

const TEMPLATE_BYTES_MAX: usize = 1024;
const SUPPORTED: &str =
    ".Name, .ContainerName, index .Labels, normalize, lower, trimPrefix, trimSuffix, replace, default and or";

/// A template with the variables and functions that default rules commonly use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefaultRule(String);

impl std::str::FromStr for DefaultRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.len() > TEMPLATE_BYTES_MAX {
            return Err(format!("the default rule has more than {TEMPLATE_BYTES_MAX} bytes: shorten it"));
        }
        let rule = Self(text.trim().to_owned());
        let unsupported =
            |action| format!("the default rule has the action {action:?}, but Roo supports only {SUPPORTED}");
        rule.render(&Description::default()).map_err(unsupported)?;
        Ok(rule)
    }
}

impl DefaultRule {
    /// Adds the rule to each router that has none. A service without routers gets one if its labels ask for Traefik.
    pub(super) fn apply(&self, service: &mut Description, is_exposed_by_default: bool) {
        let declared = Declared::of(service, is_exposed_by_default);
        let lacking = declared.routers.iter().filter(|(_, options)| !options.0.contains_key("rule"));
        let mut names: Vec<String> = lacking.map(|(name, _)| name.clone()).collect();
        let is_http = declared.stream_services.is_empty() && declared.services.len() <= 1;
        if is_http && !declared.has_routers() && (declared.enable.is_some() || !declared.services.is_empty()) {
            names.push(name(service));
        }
        if let (Some(true), Ok(rule)) = (declared.is_enabled(), self.render(service)) {
            let label = |name| (format!("traefik.http.routers.{name}.rule"), rule.clone());
            service.service_labels.extend(names.iter().map(label));
        }
    }

    /// The error is the action that cannot be evaluated.
    fn render(&self, service: &Description) -> Result<String, &str> {
        let (mut rule, mut rest) = (String::new(), self.0.as_str());
        while let Some((before, after)) = rest.split_once("{{") {
            let (action, after) = after.split_once("}}").ok_or(after)?;
            let mut unread = action.trim_matches('-').trim();
            let value = pipeline(&mut unread, service).filter(|_| unread.is_empty()).ok_or(action.trim())?;
            rule.extend([before, &value]);
            rest = after;
        }
        Ok(rule + rest)
    }
}

/// Evaluates `text` up to its end or a closing parenthesis.
fn pipeline(text: &mut &str, service: &Description) -> Option<String> {
    let mut function = "";
    let mut arguments = Vec::new();
    let mut piped = None;

    loop {
        *text = text.trim_start();
        match text.chars().next() {
            next @ (None | Some(')' | '|')) => {
                arguments.extend(piped);
                let value = call(std::mem::take(&mut function), &std::mem::take(&mut arguments), service)?;
                if next != Some('|') {
                    return Some(value);
                }
                (piped, *text) = (Some(value), &text[1..]);
            }
            Some('(') => {
                *text = &text[1..];
                arguments.push(pipeline(text, service)?);
                *text = text.strip_prefix(')')?;
            }
            Some(quote @ ('"' | '`')) => {
                let (string, rest) = text[1..].split_once(quote).filter(|(string, _)| !string.contains('\\'))?;
                arguments.push(string.to_owned());
                *text = rest;
            }
            Some(_) => {
                let end = text.find(|c: char| c.is_whitespace() || "()|".contains(c));
                let (word, rest) = text.split_at(end.unwrap_or(text.len()));
                *text = rest;
                match word {
                    ".Name" => arguments.push(name(service)),
                    ".ContainerName" => {
                        arguments.push(service.container_name.as_ref().unwrap_or(&service.name).clone())
                    }
                    ".Labels" => arguments.push(word.to_owned()),
                    _ if function.is_empty() && arguments.is_empty() => function = word,
                    _ => return None,
                }
            }
        }
    }
}

fn call(function: &str, arguments: &[String], service: &Description) -> Option<String> {
    let value = match (function, arguments) {
        ("", [value]) => value.clone(),
        ("index", [map, key]) if map == ".Labels" => label(service, key).unwrap_or_default().to_owned(),
        ("normalize", [text]) => normalize(text),
        ("lower", [text]) => text.to_lowercase(),
        ("trimPrefix", [prefix, text]) => text.strip_prefix(prefix).unwrap_or(text).to_owned(),
        ("trimSuffix", [suffix, text]) => text.strip_suffix(suffix).unwrap_or(text).to_owned(),
        ("replace", [old, new, text]) => text.replace(old, new),
        ("default", [other, value]) | ("or", [value, other]) => if value.is_empty() { other } else { value }.clone(),
        _ => return None,
    };
    (value.len() <= TEMPLATE_BYTES_MAX).then_some(value)
}

fn label<'a>(service: &'a Description, name: &str) -> Option<&'a str> {
    service.service_labels.get(name).or_else(|| service.container_labels.get(name)).map(String::as_str)
}

/// `web-project` under Compose, and `stack-web` on Swarm.
fn name(service: &Description) -> String {
    match ["service", "project"].map(|part| label(service, &format!("com.docker.compose.{part}"))) {
        [Some(own), Some(project)] => normalize(&format!("{own}_{project}")),
        _ => normalize(&service.name),
    }
}

fn normalize(text: &str) -> String {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}
