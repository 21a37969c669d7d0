//! Turns the directives of a file into its sections. Every function returns `None` for an invalid access directive.

use super::condition::{Assignment, Condition, Patterns, Subject};
use super::syntax::{Directive, words};
use super::{HostRules, Htaccess, Merging, Requirement, Section, Stage, expression, server};

/// Each section is tested for each request.
const SECTIONS_MAX: usize = 4096;
/// Each `<ElseIf>` adds to the depth of the conditions after it.
const BRANCHES_MAX: usize = 32;

pub(super) fn htaccess(directives: &[Directive]) -> Option<Htaccess> {
    let mut builder = Builder::default();
    builder.section(Stage::Directory, Condition::Known(true), directives)?;

    let Builder { mut sections, assignments, .. } = builder;
    sections.retain(|section| section.hosts.is_some() || !section.requirements.is_empty() || section.merging.is_some());
    (sections.len() + assignments.len() <= SECTIONS_MAX).then_some(Htaccess {
        sections,
        assignments,
        is_understood: true,
    })
}

#[derive(Default)]
struct Builder {
    sections: Vec<Section>,
    assignments: Vec<Assignment>,
    patterns: Patterns,
}

/// Where a directive stands.
#[derive(Clone, Copy)]
struct Place {
    /// The index of its section.
    section: usize,
    /// False inside a `<Limit>` for other methods.
    is_for_get: bool,
}

impl Builder {
    fn section(&mut self, stage: Stage, condition: Condition, directives: &[Directive]) -> Option<()> {
        let section = self.sections.len();
        self.sections.push(Section { stage, condition, hosts: None, requirements: Vec::new(), merging: None });

        let requirements = self.read(directives, Place { section, is_for_get: true })?;
        // Apache refuses a negation where it could have no effect.
        let is_valid = !requirements.iter().any(|requirement| matches!(requirement, Requirement::Not(_)));
        self.sections[section].requirements = requirements;
        is_valid.then_some(())
    }

    fn inner_section(&mut self, place: Place, stage: Stage, own: Condition, directive: &Directive) -> Option<()> {
        let outer = &self.sections[place.section];
        self.section(stage.max(outer.stage), outer.condition.and(own), &directive.children)
    }

    /// Adds `directives` to their section, except for the requirements, which it returns.
    fn read(&mut self, directives: &[Directive], place: Place) -> Option<Vec<Requirement>> {
        let mut requirements = Vec::new();
        // The conditions of the last `<If>`, and of each `<ElseIf>` after it.
        let mut branches = Vec::new();

        for directive in directives {
            match directive.name.as_str() {
                "<if" | "<elseif" | "<else" => self.branch(directive, place, &mut branches)?,
                _ if !directive.has_effect() => {}
                "require" => requirements.push(self.require(directive, place)?),
                "authmerging" => self.sections[place.section].merging = Some(merging(&directive.text)?),
                "order" | "allow" | "deny" | "satisfy" => {
                    let hosts = self.sections[place.section].hosts.get_or_insert_default();
                    if place.is_for_get {
                        hosts.add(directive)?;
                    }
                }
                "setenvif" | "setenvifnocase" | "setenvifexpr" => self.assign(directive, place),
                _ => requirements.extend(self.container(directive, place)?),
            }
        }
        Some(requirements)
    }

    /// The requirements that a section other than `<If>` adds to the one around it.
    fn container(&mut self, directive: &Directive, place: Place) -> Option<Vec<Requirement>> {
        let Directive { name, children, .. } = directive;
        let words = directive.words();
        let first = words.first().map_or("", String::as_str);

        let is_read = match name.as_str() {
            "<requireall" => return Some(vec![Requirement::All(self.read(children, place)?)]),
            "<requireany" => return Some(vec![Requirement::Any(self.read(children, place)?)]),
            "<requirenone" => {
                return Some(vec![Requirement::Not(Box::new(Requirement::Any(self.read(children, place)?)))]);
            }
            "<limit" | "<limitexcept" => {
                let is_for_get = place.is_for_get && lists_get(&words) == (name == "<limit");
                return self.read(children, Place { is_for_get, ..place });
            }
            "<files" | "<filesmatch" => {
                let condition = match &words[..] {
                    [pattern] if name == "<filesmatch" => self.patterns.name(pattern),
                    [wildcard] => self.patterns.wildcard(wildcard),
                    [sign, pattern] if sign == "~" => self.patterns.name(pattern),
                    _ => return None,
                };
                return self.inner_section(place, Stage::Files, condition, directive).map(|()| Vec::new());
            }
            "<ifmodule" => Some(server::has_module(first)),
            "<ifversion" => server::has_version(&words),
            "<ifdefine" => Some(first.starts_with('!')),
            _ => None,
        };

        match is_read {
            Some(true) => self.read(children, place),
            Some(false) => Some(Vec::new()),
            None => self.inner_section(place, Stage::If, Condition::Unknown, directive).map(|()| Vec::new()),
        }
    }

    fn branch(&mut self, directive: &Directive, place: Place, earlier: &mut Vec<Condition>) -> Option<()> {
        if directive.name == "<if" {
            earlier.clear();
        }
        let own = match &directive.words()[..] {
            [] => Condition::Known(true),
            [text] => expression::condition(text, &mut self.patterns),
            _ => Condition::Unknown,
        };

        let condition = Condition::Any(earlier.as_slice().into()).negated_if(true).and(own.clone());
        earlier.push(own);
        self.inner_section(place, Stage::If, condition, directive).filter(|()| earlier.len() <= BRANCHES_MAX)
    }

    fn require(&mut self, directive: &Directive, place: Place) -> Option<Requirement> {
        let (first, rest) = first_word(&directive.text);
        let is_negated = first.eq_ignore_ascii_case("not");
        let (provider, text) = if is_negated { first_word(rest) } else { (first, rest) };
        let values = words(text);

        let condition = match provider {
            // Apache does not know `Require All`.
            _ if provider.is_empty() || provider.contains(char::is_uppercase) => return None,
            "all" if text.eq_ignore_ascii_case("granted") => Condition::Known(true),
            "all" if text.eq_ignore_ascii_case("denied") => Condition::Known(false),
            "all" => return None,
            "method" => Condition::Known(lists_get(&values)),
            "env" => Condition::Any(values.iter().map(|name| Condition::Variable(name.to_lowercase())).collect()),
            "expr" if text.starts_with('"') => expression::condition(values.first()?, &mut self.patterns),
            "expr" => expression::condition(text, &mut self.patterns),
            // An address, a host or a login, of which a stranger has none.
            _ => Condition::Known(false),
        };

        let test = Requirement::Test(condition);
        Some(match (place.is_for_get, is_negated) {
            (false, _) => Requirement::OtherMethod,
            (true, true) => Requirement::Not(Box::new(test)),
            (true, false) => test,
        })
    }

    /// The condition of `SetEnvIf`. Its attribute is a property of the request, a header, or an earlier variable.
    fn attribute_test(&mut self, attribute: &str, pattern: &str, ignores_case: bool) -> Condition {
        let attribute = attribute.to_lowercase();
        let subject = match attribute.as_str() {
            "request_uri" => Subject::Path,
            "request_method" => Subject::Method,
            "remote_addr" | "remote_host" | "request_protocol" => Subject::Unnamed,
            "server_addr" => Subject::Unknown,
            header => Subject::of_header(header),
        };

        let condition = self.patterns.test(subject, pattern, ignores_case);
        let mut earlier = self.assignments.iter().take(SECTIONS_MAX);
        let is_variable = subject == Subject::Absent && earlier.any(|assignment| assignment.variable == attribute);
        if is_variable { condition.unless_set(&attribute) } else { condition }
    }

    fn assign(&mut self, directive: &Directive, place: Place) {
        let words = directive.words();
        let (own, variables) = match (directive.name.as_str(), &words[..]) {
            ("setenvifexpr", [text, variables @ ..]) => (expression::condition(text, &mut self.patterns), variables),
            (name, [attribute, pattern, variables @ ..]) => {
                (self.attribute_test(attribute, pattern, name == "setenvifnocase"), variables)
            }
            _ => return,
        };
        if matches!(own, Condition::Known(false)) {
            return;
        }

        let condition = self.sections[place.section].condition.and(own);
        for written in variables {
            let variable = written.trim_start_matches('!').split('=').next().unwrap_or_default().to_lowercase();
            let is_set = !written.starts_with('!');
            self.assignments.push(Assignment { condition: condition.clone(), variable, is_set });
        }
    }
}

impl HostRules {
    fn add(&mut self, directive: &Directive) -> Option<()> {
        let words = words(&directive.text.to_lowercase());
        let words = Vec::from_iter(words.iter().map(String::as_str));

        match (directive.name.as_str(), &words[..]) {
            ("order", ["allow,deny" | "mutual-failure"]) => self.denies_by_default = true,
            ("order", ["deny,allow"]) => self.denies_by_default = false,
            ("satisfy", [mode @ ("any" | "all")]) => self.is_sufficient = *mode == "any",
            ("allow", ["from", clients @ ..]) => self.allow.extend(strangers_in(clients)),
            ("deny", ["from", clients @ ..]) => self.deny.extend(strangers_in(clients)),
            _ => return None,
        }
        Some(())
    }
}

/// The items of `Allow from` or `Deny from` that may include a stranger. An address or a host name, such as `none`, does not.
fn strangers_in(clients: &[&str]) -> impl Iterator<Item = Condition> {
    clients.iter().take_while(|client| !client.starts_with('#')).filter_map(|client| {
        match client.strip_prefix("env=") {
            Some(name) => {
                Some(Condition::Variable(name.trim_start_matches('!').into()).negated_if(name.starts_with('!')))
            }
            None => (*client == "all").then_some(Condition::Known(true)),
        }
    })
}

fn merging(text: &str) -> Option<Merging> {
    match text.to_ascii_lowercase().as_str() {
        "off" => Some(Merging::Off),
        "and" => Some(Merging::And),
        "or" => Some(Merging::Or),
        _ => None,
    }
}

/// Apache takes `HEAD` for `GET`.
fn lists_get(methods: &[String]) -> bool {
    methods.iter().any(|method| method == "GET" || method == "HEAD")
}

/// With the rest.
fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once([' ', '\t']).unwrap_or((text, ""));
    (word, rest.trim())
}
