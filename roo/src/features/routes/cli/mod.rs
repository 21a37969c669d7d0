//! The commands.

pub(crate) mod apply;
pub(crate) mod entry;
pub(crate) mod policy;
pub(crate) mod route;

use crate::features::Examples;

pub(super) const EXAMPLES: &[Examples] = &[
    (
        "apply",
        &[
            "roo apply sites.yml",
            "roo apply sites/ --name shop --prune --dry-run --exit-code",
            "roo apply --from nginx /etc/nginx --print",
            "roo apply --from caddy Caddyfile",
            "roo apply --from traefik dynamic.toml",
        ],
    ),
    ("export", &["roo export > sites.yml"]),
    ("route ls", &["roo route ls"]),
    ("route show", &["roo route show shop.example"]),
    (
        "route add",
        &[
            "roo route add https://shop.example localhost:3000",
            "roo route add '*.shop.example' http://10.0.0.7:8080 http://10.0.0.8:8080",
            "roo route add admin.example localhost:3001 --client-ca ca.pem --min-tls 1.3",
            "roo route add shop.example/api localhost:4000 --strip-prefix --rate-limit 100/m",
            "roo route add shop.example/admin localhost:3000 --basic-auth-user ann",
            "roo route add docs.example site:docs",
            "roo route add www.shop.example --redirect https://shop.example{path}",
        ],
    ),
    (
        "route explain",
        &[
            "roo route explain https://shop.example/cart",
            "roo route explain shop.example/api -X POST --client 10.0.0.7",
        ],
    ),
    ("route set", &["roo route set shop.example compress=true response_timeout=5m"]),
    ("route unset", &["roo route unset shop.example response_timeout"]),
    (
        "route wait",
        &["roo route wait shop.example", "roo route wait shop.example api.example --timeout 10m --watch 2m"],
    ),
    ("route pause", &["roo route pause shop.example", "roo route pause shop.example/api --hold 30s"]),
    ("route resume", &["roo route resume shop.example"]),
    ("route history", &["roo route history shop.example", "roo route history"]),
    ("route rollback", &["roo route rollback shop.example", "roo route rollback shop.example/api 3"]),
    ("route rm", &["roo route rm shop.example", "roo route rm shop.example --all"]),
    ("policy ls", &["roo policy ls"]),
    ("policy show", &["roo policy show staff"]),
    ("policy add", &["roo policy add staff --basic-auth-file users.htpasswd --allow-client 10.0.0.0/8"]),
    ("policy set", &["roo policy set staff allow_clients=10.0.0.0/8,192.0.2.0/24"]),
    ("policy unset", &["roo policy unset staff rate_limit"]),
    ("policy rm", &["roo policy rm staff"]),
];
