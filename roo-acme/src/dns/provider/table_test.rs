use super::table::{PROVIDERS, Row, SLOW_PROVIDERS};
use super::variables::Variable;

const MANUAL: &str = include_str!("../../../../docs/reference/dns-providers.md");

/// By `tests/e2e/by_records/providers`.
const TESTED_WITH_MOCK: [&str; 12] = [
    "azuredns",
    "cloudflare",
    "desec",
    "digitalocean",
    "duckdns",
    "gcloud",
    "godaddy",
    "hetzner",
    "namecheap",
    "ovh",
    "porkbun",
    "route53",
];

fn manual_row(row: &Row) -> String {
    let name = |variable: &Variable| match variable.alias {
        Some(alias) => format!("`{}` or `{alias}`", variable.name),
        None => format!("`{}`", variable.name),
    };
    let [required, optional] = [true, false].map(|is_required| {
        let variables = row.variables.iter().filter(|variable| variable.is_required == is_required);
        variables.map(name).collect::<Vec<_>>().join(", ")
    });
    let tested = match row.name {
        "pdns" => "real",
        name if TESTED_WITH_MOCK.contains(&name) => "mock",
        _ => "read",
    };
    format!("| `{}` | {tested} | {required} | {optional} | {} |", row.name, row.advice).replace("  ", " ")
}

#[test]
fn the_manual_lists_every_provider_with_its_variables() {
    let table = PROVIDERS.iter().map(manual_row).collect::<Vec<_>>().join("\n");
    assert!(MANUAL.contains(&format!("---|\n{table}\n\n")), "the table in dns-providers.md should be:\n{table}");
    assert!(PROVIDERS.is_sorted_by_key(|row| row.name));
}

#[test]
fn every_key_token_and_password_counts_as_a_credential() {
    for variable in PROVIDERS.iter().flat_map(|row| row.variables) {
        let is_named_so = ["TOKEN", "KEY", "SECRET", "PASS"].iter().any(|word| variable.name.contains(word));
        assert!(variable.is_credential() || !is_named_so, "{}", variable.name);
    }
}

#[test]
fn the_manual_lists_the_propagation_timeouts() {
    for (minutes, names) in SLOW_PROVIDERS {
        let line = format!("| {minutes}m | `{}` |", names.join("`, `"));
        assert!(MANUAL.contains(&line), "dns-providers.md lacks {line}");
        assert!(names.iter().all(|name| PROVIDERS.iter().any(|row| row.name == *name)), "{names:?}");
    }
}
