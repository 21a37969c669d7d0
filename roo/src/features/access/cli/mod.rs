//! The commands.

pub(crate) mod api;
pub(crate) mod secret;
pub(crate) mod session;
pub(crate) mod token;

use crate::features::Examples;

pub(super) const EXAMPLES: &[Examples] = &[
    ("api lock", &["roo api lock"]),
    ("api unlock", &["roo api unlock"]),
    ("session revoke", &["roo session revoke ann@shop.example"]),
    ("token", &["roo token --data-dir /var/lib/roo"]),
    ("token add", &["roo token add deploy --host shop.example --ttl 90d"]),
    ("token ls", &["roo token ls"]),
    ("token rm", &["roo token rm deploy"]),
    ("secret rotate", &["roo secret rotate --to new-secret"]),
    ("secret status", &["roo secret status"]),
    ("secret finish", &["roo secret finish"]),
    ("secret show", &["roo secret show"]),
];
