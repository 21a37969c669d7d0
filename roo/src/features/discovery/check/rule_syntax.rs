//! Rules in the syntax of Traefik v2. Roo reads both versions, so it serves routers that Traefik v3 ignores.

use roo_docker::{Description, Problem, ProblemKind, Severity};

/// Adds one warning for each such router, in place of the warnings about its routes. If Traefik's version is unknown, it
/// does so only for routers that have some.
pub(super) fn report(services: &[Description], is_v3: Option<bool>, problems: &mut Vec<Problem>) {
    for service in services.iter().filter(|_| is_v3 != Some(false)) {
        let labels = || service.service_labels.iter().chain(&service.container_labels);
        for (label, rule) in labels() {
            let lower = label.to_ascii_lowercase();
            let router = lower.strip_prefix("traefik.http.routers.").and_then(|rest| rest.strip_suffix(".rule"));
            let Some(router) = router.filter(|_| is_v2(rule)) else { continue };
            let syntax = format!("{label}Syntax");
            if labels().any(|(name, value)| name.eq_ignore_ascii_case(&syntax) && value == "v2") {
                continue;
            }

            let is_own = |problem: &mut Problem| {
                let rest = problem.label.strip_prefix("roo.routes.").and_then(|rest| rest.strip_prefix(router));
                let is_of_route = rest.is_some_and(|rest| rest.starts_with('.') || rest.starts_with("--"));
                is_of_route && problem.service == service.name && problem.severity == Severity::Warning
            };
            let replaced: Vec<Problem> = problems.extract_if(.., is_own).collect();
            let effect = match replaced.first() {
                Some(first) => format!(". Its first warning of {}: {}", replaced.len(), first.message),
                None if is_v3.is_none() => continue,
                None => String::new(),
            };

            let message = format!(
                "{label} has v2 syntax, so Traefik v3 ignores this router, but Roo serves it: remove it unless it is needed{effect}"
            );
            problems.push(Problem {
                service: service.name.clone(),
                label: label.clone(),
                message,
                severity: Severity::Warning,
                kind: ProblemKind::Plain,
            });
        }
    }
}

/// Whether the rule has a `{name}` template, several values for one matcher, or a matcher that v3 has removed.
fn is_v2(rule: &str) -> bool {
    let parts: Vec<&str> = rule.split(['`', '"']).map(str::trim).collect();
    parts.windows(3).step_by(2).any(|window| {
        let matcher = window[0].trim_end_matches('(').rsplit(|c: char| !c.is_ascii_alphabetic()).next();
        let has_template = window[1].split('{').skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_alphabetic()));
        match matcher.unwrap_or_default().to_ascii_lowercase().as_str() {
            "headers" | "headersregexp" | "hostheader" => true,
            "host" | "hostregexp" | "path" | "pathprefix" | "method" | "clientip" => has_template || window[2] == ",",
            _ => false,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::is_v2;

    #[test]
    fn only_what_v3_cannot_match_counts() {
        for rule in
            ["HostRegexp(`{s:[a-z]+}.a.b`)", "Host(`a.b`) && Path(`/{id}`)", "Host(`a.b`, `c.d`)", "Headers(`a`,`b`)"]
        {
            assert!(is_v2(rule), "{rule}");
        }
        for rule in ["HostRegexp(`^[a-z]{2}.a.b$`)", "Host(`a.b`) || Host(`c.d`)", "Header(`a`, `{b}`)"] {
            assert!(!is_v2(rule), "{rule}");
        }
    }
}
