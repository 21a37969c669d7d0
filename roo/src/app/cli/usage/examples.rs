//! The examples in the help, the man pages and the CLI reference.

use crate::features::{self, Examples};

/// The examples of the command at `path`. A command with subcommands also shows the first example of each.
pub(super) fn of(path: &str) -> Vec<&'static str> {
    let prefix = format!("{path} ");
    let children = all().filter(|(command, _)| command.starts_with(&prefix));
    own(path).iter().chain(children.filter_map(|(_, examples)| examples.first())).copied().collect()
}

/// The examples that run the command at `path` itself.
pub(super) fn own(path: &str) -> &'static [&'static str] {
    all().find(|(command, _)| *command == path).map_or(&[], |(_, examples)| examples)
}

pub(super) fn all() -> impl Iterator<Item = &'static Examples> {
    EXAMPLES.iter().chain(features::ALL.iter().flat_map(|feature| feature.examples))
}

/// Of the commands that belong to no feature.
const EXAMPLES: &[Examples] = &[
    ("", &["roo dev", "roo route add shop.localhost localhost:3000", "roo --addr 10.0.0.5 status"]),
    ("run", &["roo run --data-dir /var/lib/roo --acme-email ops@shop.example", "roo run config.json"]),
    ("agent", &["roo agent --join 10.0.0.1,10.0.0.2 --labels service:shop:8080"]),
    ("dev", &["roo dev"]),
    ("demo", &["roo demo --listen 127.0.0.1:9002"]),
    ("completion", &["roo completion bash > /etc/bash_completion.d/roo"]),
    ("version", &["roo version"]),
    ("systemd", &["roo systemd reload"]),
    ("man", &["roo man /usr/local/share/man/man1", "roo man --markdown > cli.md"]),
];
