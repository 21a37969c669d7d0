//! The providers' variables. Every node here uses the internal CA, so no provider's API is called.

use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::{Result, ensure};

const CREDENTIAL: &str = "credential-4f9a";

/// The providers that the stack file has variables for, each with its required variables, in the order in which Roo reads them.
const PROVIDERS: [(&str, &[&str]); 6] = [
    ("cloudflare", &["CF_DNS_API_TOKEN"]),
    ("desec", &["DESEC_TOKEN"]),
    ("digitalocean", &["DO_AUTH_TOKEN"]),
    ("hetzner", &["HETZNER_API_TOKEN"]),
    ("ovh", &["OVH_APPLICATION_KEY", "OVH_APPLICATION_SECRET", "OVH_CONSUMER_KEY", "OVH_ENDPOINT"]),
    ("route53", &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]),
];

/// A start that inherits no credentials from the test's environment. The AWS keys are a blank, as the stack file leaves them.
fn start(context: &Context, provider: &str) -> Start {
    let prefixes = ["AWS_", "CF_", "CLOUDFLARE_", "DESEC_", "DO_", "HETZNER_", "OVH_"];
    let inherited = std::env::vars().filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
    let start = Start::new(context, provider).args(["--acme-dns", provider]);
    let start = inherited.fold(start, |start, (name, _)| start.environment(&name, ""));
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
    keys.into_iter().fold(start, |start, name| start.environment(name, " "))
}

#[tokio::test]
async fn each_provider_names_its_missing_variable_and_starts_with_all_of_them() -> Result<()> {
    let context = Context::new();
    let stack = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../roo-docker-compose.yml"))?;
    for (provider, variables) in PROVIDERS {
        let mut start = start(&context, provider);
        for variable in variables {
            let refusal = start.refused().await?;
            ensure!(refusal.contains(&format!("{variable}: set it")) && !refusal.contains(CREDENTIAL), "{refusal}");
            ensure!(stack.contains(&format!(" {variable}:")), "the stack file does not pass {variable} on");
            start = start.environment(variable, if *variable == "OVH_ENDPOINT" { "ovh-eu" } else { CREDENTIAL });
        }
        let node = start.spawn().await?;
        ensure!(!node.process.output().contains(CREDENTIAL));
    }
    start(&context, "Cloudflare").environment("CLOUDFLARE_DNS_API_TOKEN", CREDENTIAL).spawn().await?;
    Ok(())
}

#[tokio::test]
async fn a_wrong_setting_stops_the_start_and_its_value_is_not_shown() -> Result<()> {
    let context = Context::new();
    let empty = context.path("empty");
    std::fs::write(&empty, "\n")?;
    let empty = empty.display().to_string();
    let with_space = format!("Bearer {CREDENTIAL}");
    let with_user = format!("http://roo:{CREDENTIAL}@127.0.0.1:1");
    let cases: [(&str, &str, &str, &str); 13] = [
        ("cloudfare", "CF_DNS_API_TOKEN", CREDENTIAL, "cloudflare, cloudns, cpanel"),
        ("cloudflare", "CF_API_KEY", CREDENTIAL, "(CF_API_KEY) is not supported"),
        ("hetzner", "HETZNER_API_KEY", CREDENTIAL, "HETZNER_API_KEY is not supported"),
        ("desec", "DESEC_TOKEN", &with_space, "DESEC_TOKEN contains a space"),
        ("desec", "DESEC_TOKEN", "${MY_TOKEN}", "DESEC_TOKEN: variables are not expanded"),
        ("desec", "DESEC_TOKEN_FILE", CREDENTIAL, "DESEC_TOKEN_FILE: cannot read the file: there is no such file"),
        ("desec", "DESEC_TOKEN_FILE", &empty, "is empty: write the value of DESEC_TOKEN"),
        ("cloudns", "CLOUDNS_AUTH_PASSWORD", CREDENTIAL, "cloudns needs CLOUDNS_AUTH_ID or CLOUDNS_SUB_AUTH_ID"),
        (
            "gcloud",
            "GCE_SERVICE_ACCOUNT",
            CREDENTIAL,
            "invalid GCE_SERVICE_ACCOUNT: expected a service account's JSON key",
        ),
        ("hurricane", "HURRICANE_TOKENS", CREDENTIAL, "invalid HURRICANE_TOKENS: expected NAME:TOKEN"),
        ("route53", "AWS_HOSTED_ZONE_ID", "shop.example", "invalid AWS_HOSTED_ZONE_ID"),
        ("route53", "AWS_ENDPOINT_URL_ROUTE_53", &with_user, "invalid AWS_ENDPOINT_URL_ROUTE_53"),
        ("route53", "SSL_CERT_FILE", &empty, "route53 needs CA certificates"),
    ];
    for (provider, variable, value, expected) in cases {
        let mut start = start(&context, provider).environment(variable, value);
        if variable == "SSL_CERT_FILE" {
            start = start.environment("SSL_CERT_DIR", context.path("no-certificates"));
        }
        let start = start.environment("AWS_ACCESS_KEY_ID", CREDENTIAL).environment("AWS_SECRET_ACCESS_KEY", CREDENTIAL);
        let refusal = start.refused().await?;
        ensure!(refusal.contains(expected) && !refusal.contains(CREDENTIAL), "{variable}: {refusal}");
    }
    Ok(())
}
