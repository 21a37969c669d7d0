//! The commands.

pub(crate) mod backup;
pub(crate) mod healthcheck;
pub(crate) mod node;
pub(crate) mod rescue;
pub(crate) mod status;
pub(crate) mod upgrade;

use crate::features::Examples;

pub(super) const EXAMPLES: &[Examples] = &[
    ("status", &["roo status", "roo status --addr 10.0.0.5 --json"]),
    ("healthcheck", &["roo healthcheck --timeout 2s"]),
    ("node ls", &["roo node ls"]),
    ("node remove", &["roo node remove 10.0.0.7"]),
    ("node promote", &["roo node promote 10.0.0.7"]),
    ("node demote", &["roo node demote 10.0.0.7"]),
    ("node transfer", &["roo node transfer", "roo node transfer 10.0.0.6"]),
    ("backup", &["roo backup roo.backup", "docker exec CONTAINER roo backup - > roo.backup"]),
    ("restore", &["roo restore roo.backup", "docker exec -i CONTAINER roo restore - < roo.backup"]),
    ("rescue", &["roo rescue --yes"]),
    ("upgrade", &["roo upgrade"]),
];
