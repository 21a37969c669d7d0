//! The commands.

pub(crate) mod host;
pub(crate) mod lobbyctl;
pub(crate) mod service;

use crate::features::Examples;

pub(super) const EXAMPLES: &[Examples] = &[
    ("check", &["roo check --strict compose.yml", "roo check sites.yml"]),
    ("service ls", &["roo service ls", "roo service ls shop"]),
    ("service add", &["roo service add shop 10.0.0.7:8080 --id web1 --ttl 15s"]),
    ("service stop", &["roo service stop shop web1"]),
    ("service resume", &["roo service resume shop web1"]),
    ("service rm", &["roo service rm shop web1"]),
    ("host ls", &["roo host ls", "roo host ls --prefix service:smtp"]),
    ("host show", &["roo host show mail.example"]),
    ("label add", &["roo label add service:smtp:25 location:prague"]),
    ("label rm", &["roo label rm location:prague"]),
];
