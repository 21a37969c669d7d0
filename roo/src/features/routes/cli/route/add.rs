//! `roo route add`: builds a route document from the flags.

use std::path::{Path, PathBuf};

use roo_route::{Destination, RuleKey, Scheme};
use serde_json::json;

use super::flags::{EXACT, RouteFlags};
use super::{Document, Fields, RULE_HELP, parse_rule};
use crate::cli::client::ClientArgs;
use crate::cli::output;
use crate::cli::prompt::Consent;
use crate::error::Failure;
use crate::features::routes::cli::entry::{self, Previous, WriteOptions};
use crate::input::text;
use crate::store::keys;

/// The default of `--timeout`.
const CALL_TIMEOUT_SECONDS: u64 = 30;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(help = RULE_HELP)]
    rule: String,
    /// The destinations, as URLs or host:port; several are load-balanced round-robin. Or site:NAME or file:/PATH
    #[arg(required_unless_present_any = RouteFlags::replacing_to().chain(["file"]))]
    to: Vec<String>,
    /// Name the rule, so that several can share a path
    #[arg(long)]
    name: Option<String>,
    /// Read the route from a JSON document or the output of `show --json`, instead of flags; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "to")]
    file: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    flags: RouteFlags,
}

pub(super) async fn run(client: &ClientArgs, args: &Args) -> Result<(), Failure> {
    let mut rule = parse_rule(&args.rule)?;
    if let Some(name) = &args.name {
        if rule.transport.is_some() {
            return Err(Failure::Usage(format!("{rule} cannot have a name; leave --name out")));
        }
        if rule.name.is_some() {
            return Err(Failure::Usage(format!("{rule} has a name already; leave --name out")));
        }
        rule.name = Some(name.parse().map_err(|error| Failure::Usage(format!("--name: {error}")))?);
    }
    let value = args.value(&rule)?;
    if client.timeout != CALL_TIMEOUT_SECONDS && !value.contains("response_timeout") {
        output::warn("--timeout is how long this command waits for the node; the route's is --response-timeout");
    }
    if rule.transport.is_none()
        && rule.origin.scheme == Scheme::Https
        && rule.origin.port == Some(80)
        && !args.rule.contains("https")
    {
        output::warn(format_args!("{rule} is HTTPS on port 80; for plain HTTP write http://{}", rule.origin.host));
    }
    if rule.name.is_none() && !args.consent.yes {
        keep_main_route(client, &rule, &value).await?;
    }
    let confirmation = args
        .consent
        .confirmation(args.flags.reads_stdin() || args.file.as_ref().is_some_and(|file| file.as_os_str() == "-"));
    super::write(client, &rule, Some(value.into()), WriteOptions::default(), confirmation).await
}

/// A weight or a condition with other destinations is meant for a rule beside the main one, which needs a name.
async fn keep_main_route(client: &ClientArgs, rule: &RuleKey, value: &str) -> Result<(), Failure> {
    let is_partial =
        |document: &Document| ["weight", "match", "priority"].iter().any(|name| !document.json[name].is_null());
    let Some(new) = Document::parse(value.as_bytes()).filter(is_partial) else { return Ok(()) };
    let Previous::Present { value, .. } = entry::previous(client, keys::rule(rule).as_str()).await? else {
        return Ok(());
    };
    match Document::parse(&value).filter(|old| !is_partial(old) && old.target() != new.target()) {
        Some(old) => Err(Failure::Usage(format!(
            "this would replace the route {rule} -> {}. To add a rule beside it, give the rule a name, such as --name canary; \
             to replace it, add --yes",
            old.target()
        ))),
        None => Ok(()),
    }
}

impl Args {
    /// The value to store: a lone URL, or a JSON document.
    fn value(&self, rule: &RuleKey) -> Result<String, Failure> {
        let to: Vec<String> = self.to.iter().map(|text| with_scheme(rule, text)).collect();
        let mut fields = Fields::default();
        self.flags.add_to(&mut fields)?;
        match &self.file {
            Some(_) if !fields.is_empty() => {
                return Err(Failure::Usage("give the settings either by flags or with --file".into()));
            }
            Some(file) => {
                return text::read_file_or_stdin(file, roo_kv::VALUE_BYTES_MAX)
                    .map_err(|error| Failure::Failed(error.to_string()));
            }
            None => {}
        }
        if fields.get(EXACT) == Some(&json!("")) {
            fields
                .set(EXACT, json!(Some(rule.path.without_final_slash()).filter(|own| !own.is_empty()).unwrap_or("/")));
        }
        if fields.get("hash_by").is_some() && fields.get("balance").is_none() {
            fields.set("balance", json!("hash"));
        }
        if let ([url], true) = (&to[..], fields.is_empty()) {
            return Ok(url.clone());
        }
        fields.list("to", &to);
        Ok(fields.to_string())
    }
}

/// Expands `host:port` to a URL. The node validates the rest.
fn with_scheme(rule: &RuleKey, text: &str) -> String {
    if let Some(transport) = rule.transport.filter(|_| !text.contains("://")) {
        return format!("{transport}://{text}");
    }
    match text.parse::<Destination>() {
        Ok(destination) if !text.contains("://") => destination.to_string(),
        // The node says how to serve a path.
        Err(_) if !text.starts_with(['/', '.']) && Path::new(text).is_dir() => format!("./{text}"),
        _ => text.to_owned(),
    }
}

#[cfg(test)]
#[path = "forms_test.rs"]
mod tests;
