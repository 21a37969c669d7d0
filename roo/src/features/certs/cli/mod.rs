//! The commands.

pub(crate) mod ca;
pub(crate) mod cert;

use crate::features::Examples;

pub(super) const EXAMPLES: &[Examples] = &[
    ("cert ls", &["roo cert ls"]),
    ("cert show", &["roo cert show shop.example"]),
    ("cert renew", &["roo cert renew shop.example"]),
    ("cert revoke", &["roo cert revoke shop.example --reason keyCompromise"]),
    (
        "cert import",
        &["roo cert import --cert fullchain.pem --key privkey.pem", "roo cert import --from certbot /etc/letsencrypt"],
    ),
    ("cert export", &["roo cert export shop.example --cert fullchain.pem --key privkey.pem"]),
    ("cert rm", &["roo cert rm shop.example"]),
    ("cert account rollover", &["roo cert account rollover"]),
    ("cert client add", &["roo cert client add billing --cert client.pem --key client.key"]),
    ("cert client ls", &["roo cert client ls"]),
    ("cert client rm", &["roo cert client rm billing"]),
    ("ca", &["roo ca"]),
    ("ca root", &["roo ca root > root.pem"]),
    ("ca api", &["roo ca api --data-dir /var/lib/roo > api-ca.pem"]),
];
