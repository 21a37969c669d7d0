//! The commands.

pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod txn;
pub(crate) mod watch;

use crate::features::Examples;

pub(super) const EXAMPLES: &[Examples] = &[
    ("kv get", &["roo kv get shop/colour"]),
    ("kv put", &["roo kv put shop/colour red", "roo kv put com.roo.host:shop.example:https - < route.json"]),
    ("kv del", &["roo kv del shop/colour"]),
    ("kv ls", &["roo kv ls shop/"]),
    ("kv watch", &["roo kv watch shop/ --from now"]),
    ("txn", &["roo txn transfer.json"]),
    ("lease grant", &["roo lease grant 1m30s"]),
    ("lease keepalive", &["roo lease keepalive 1f"]),
    ("lease revoke", &["roo lease revoke 1f"]),
    ("lease ls", &["roo lease ls"]),
    ("lease show", &["roo lease show 1f"]),
];
