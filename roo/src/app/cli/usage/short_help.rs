//! `-h` of the commands that have a flag for each route field or setting: the common flags, on one screen. `--help` has all.

use clap::Command;

use super::{about, heading};

const ROUTE_ARGUMENTS: &str = "  \
  <RULE>                    shop.example (HTTPS), http://shop.example, shop.example/api, *:5432:tcp
  [TO]...                   URLs or host:port, load-balanced; or site:NAME or file:/PATH
";

const ROUTE_FLAGS: &str = "  \
  --policy NAME             Use the settings of a named policy
  --name NAME               Name the rule, so that several can share a path
  --weight N                Give a named rule this percentage of the requests
  --response-timeout TIME   Longest wait for the response headers
";

const POLICY_ARGUMENTS: &str = "  <NAME>                    The name of the policy\n";

const POLICY_FLAGS: &str = "  \
  --strip-prefix            Remove the rule's prefix from the path
  --redirect URL            Answer with a redirect; {path} is the path and query
  --basic-auth-user USER    Require this user's password, which the command asks for
  --allow-client CIDR       Admit only these networks
  --rate-limit RATE         Limit each client, for example to 100/m
  --max-body SIZE           Refuse larger request bodies, for example 10MB
  --request-header HEADER   Set a request header, written as 'Name: value'
  --response-header HEADER  Set a response header
  --compress                Compress responses
  --health-path PATH        Check the health of each instance at this path
  --sticky                  Keep each client on one instance, by cookie
  --file FILE               Read the settings from a JSON document instead
  -y, --yes                 Do not ask before dropping a protection
  --addr ADDR               The node's API
";

const NODE_FLAGS: &str = "  \
  --data-dir DIR            Where the node keeps its store and certificates
  --http ADDRS              HTTP listeners
  --https ADDRS             HTTPS listeners
  --api ADDR                API listener; keep it on a private network
  --acme-email EMAIL        Contact address for the ACME account
  --acme-staging            Use Let's Encrypt's staging CA, for testing
  --acme-directory URL      Another CA, `internal` for Roo's own, or `off`
  --acme-dns PROVIDER       DNS provider, for wildcard certificates
  --peers ADDRS             The nodes of the cluster
  --secret TEXT             The secret that they share
  --swarm                   Take routes from Docker labels
  --apply PATH              Take routes from a file
  --file-roots DIRS         Allow routes to serve files below these directories
  --trusted-proxies CIDRS   Trust X-Forwarded-* headers from these networks
  --dashboard-host NAME     Serve the dashboard at this host
  --access-log PATH         Log requests to a file, or to `stdout`
  --backup-dir DIR          Write a backup there every day
  --notify URL              Report problems to this webhook
";

fn for_node(command: Command) -> Command {
    let name = command.get_name();
    let help = format!(
        "{}\n\n{} roo {name} [OPTIONS] [CONFIG]\n\n{}\n{NODE_FLAGS}\n\
         Each flag is also a variable, such as ROO_DATA_DIR. Run `roo {name} --help` for all flags.\n",
        about(&command),
        heading("Usage"),
        heading("Common options"),
    );
    command.override_help(help)
}

/// Replaces the help of `run`, `dev`, `route add` and `policy add`.
pub(super) fn apply(root: Command) -> Command {
    root.mut_subcommands(|parent| {
        let name = parent.get_name().to_owned();
        let (usage, arguments, flags) = match name.as_str() {
            "route" => ("<RULE> [TO]...", ROUTE_ARGUMENTS, ROUTE_FLAGS),
            "policy" => ("<NAME>", POLICY_ARGUMENTS, ""),
            "run" | "dev" => return for_node(parent),
            _ => return parent,
        };
        parent.mut_subcommands(|command| {
            if command.get_name() != "add" {
                return command;
            }
            let examples = super::examples::own(&format!("{name} add")).iter().take(4);
            let examples = examples.fold(heading("Examples"), |text, example| format!("{text}\n  {example}"));
            let help = format!(
                "{}\n\n{} roo {name} add [OPTIONS] {usage}\n\n{}\n{arguments}\n{}\n{flags}{POLICY_FLAGS}\n{examples}\n\n\
                 Run `roo {name} add --help` for all flags.\n",
                about(&command),
                heading("Usage"),
                heading("Arguments"),
                heading("Common options"),
            );
            command.override_help(help)
        })
    })
}
