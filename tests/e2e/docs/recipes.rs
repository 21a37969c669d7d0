//! Applies the file of each recipe to a node and checks its effect. Its labels must give the same routes.
//!
//! Services, the identity provider, Cloudflare's address lists and the far end of the tunnel are stand-ins on loopback.
//! PHP-FPM is real, with stand-in scripts.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use http::{Method, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use serde_json::{Map, Value, json};
use tokio::net::{TcpSocket, UdpSocket};

use super::repository::read;
use crate::support::api::{Answer, exchange, request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::fpm::Fpm;
use crate::support::https::Https;
use crate::support::page::{Block, blocks};
use crate::support::ports::free_address;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, bail, cli, ensure};
use crate::tls::devices::Device;

const PAGE: &str = "docs/recipes.md";
const HOST: &str = "shop.example";
/// The only address in the stand-in for Cloudflare's lists, and the only one that the database admits.
const TRUSTED: &str = "127.0.0.2";
const LAN: &str = "127.0.0.3";
/// The recipe that changes Docker's settings, and has no route.
const WITHOUT_ROUTES: &str = "Docker's gateway as the client address";

#[tokio::test]
async fn every_recipe_works_as_a_file_and_as_labels() -> Result<()> {
    let (context, page) = (Context::new(), read(PAGE)?);
    let stand_ins = StandIns::start(&context).await?;
    let mut start = Start::new(&context, "node");
    for block in blocks(&page)?.iter().filter(|block| block.fence == "ini") {
        for (name, value) in block.body.lines().filter_map(|line| line.split_once('=')) {
            start = start.environment(name, stand_ins.fill(value)?);
        }
    }
    let node = start.spawn().await?;
    node.ready().await?;
    let public = context.path("public");
    std::fs::create_dir(&public)?;
    std::fs::write(public.join("index.html"), "app")?;
    cli::ok(&node, &["site", "publish", "shop", &public.to_string_lossy()]).await?;
    let client = Client { https: node.https_client().await?, node: &node, stand_ins: &stand_ins };

    let path = context.path("recipe.yml").to_string_lossy().into_owned();
    let sections: Vec<&str> =
        page.split("\n## ").skip(1).filter(|section| !section.starts_with(WITHOUT_ROUTES)).collect();
    ensure!(sections.len() >= 10, "{PAGE} has only {} recipes", sections.len());
    for section in &sections {
        let title = section.lines().next().unwrap_or_default();
        let mut forms = yaml_blocks(section)?;
        // A recipe that only changes Roo's settings links to the first one for its routes.
        if section.contains("](#proxy-a-port)") {
            forms.extend(yaml_blocks(sections[0])?);
        }
        let [file, labels] = &forms[..] else { bail!("{title}: expected a file and labels") };

        std::fs::write(&path, stand_ins.fill(&file.body)?)?;
        let count = check(&path).await?["routes"].as_array().map(Vec::len);
        cli::ok(&node, &["apply", &path, "--prune", "--yes"]).await?;
        until(title, async || client.check_effect(title).await).await?;

        std::fs::write(&path, compose_file(&labels.body))?;
        let routes = routes_of(&check(&path).await?, &labels.body)?;
        ensure!(count == Some(routes.len()), "{title}: the labels give {routes:?}");
        std::fs::write(&path, stand_ins.fill(&json!({ "routes": routes }).to_string())?)?;
        let difference = cli::roo(Some(&node), &["apply", &path, "--dry-run", "--exit-code"]).await?;
        ensure!(difference.status.success(), "{title}: the labels differ from the file:\n{}", cli::text(&difference));
    }
    Ok(())
}

fn yaml_blocks(section: &str) -> Result<Vec<Block>> {
    Ok(blocks(section)?.into_iter().filter(|block| block.fence == "yaml").collect())
}

/// The report of `roo check`, which must have no warning.
async fn check(path: &str) -> Result<Value> {
    let output = cli::roo(None, &["check", "--strict", "--json", path]).await?;
    ensure!(output.status.success(), "{}", cli::text(&output));
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Completes the services of a recipe as the top of the page says.
fn compose_file(services: &str) -> String {
    let mut file = "networks: {forenet: {external: true}}\nservices:\n".to_owned();
    for line in services.lines() {
        let rest = if line.starts_with(' ') { "\n" } else { "\n    image: shop\n    networks: [forenet]\n" };
        file.extend(["  ", line, rest]);
    }
    file
}

/// The routes in a report of `roo check`, as entries of a route file.
fn routes_of(report: &Value, labels: &str) -> Result<Map<String, Value>> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut routes = Map::new();
    for route in list(&report["services"]).iter().flat_map(|service| list(&service["routes"])) {
        let to: Vec<String> = list(&route["to"]).iter().map(|target| text(&target["url"])).collect();
        let mut document = if to.iter().all(|url| url == "none") { json!({}) } else { json!({ "to": to }) };
        for setting in list(&route["settings"]) {
            let mut value = setting["value"].clone();
            // The entry of a map is reported as JSON text.
            if let Ok(entry @ Value::Object(_)) = serde_json::from_str(&text(&value)) {
                value = entry;
            } else if value == "<redacted>" {
                let label = format!("{}: ", text(&setting["label"]));
                let written = labels.lines().find_map(|line| line.trim().strip_prefix(&label)).context(label)?;
                value = json!(written.trim_matches('"').replace("$$", "$"));
            }
            *text(&setting["field"]).split('.').fold(&mut document, |parent, name| &mut parent[name]) = value;
        }
        let port = route["port"].as_u64().map(|port| format!(":{port}")).unwrap_or_default();
        let mut rule = format!("{}{port}:{}{}", text(&route["host"]), text(&route["scheme"]), text(&route["path"]));
        if let Some(name) = route["name"].as_str() {
            rule = format!("{}/;{name}", rule.trim_end_matches('/'));
        }
        routes.insert(rule, document);
    }
    Ok(routes)
}

struct StandIns {
    web: Upstream,
    /// The API, the canary, or the machine behind the tunnel.
    second: Upstream,
    provider: Upstream,
    ranges: Upstream,
    /// Roo's listener for the database, and for the game server.
    database: SocketAddr,
    /// The game server's UDP port.
    game: UdpSocket,
    fpm: Fpm,
    device: Device,
    /// In place of `/srv`. PHP-FPM reaches `shop` in it by the link `html`.
    files: PathBuf,
}

fn write_applications(files: &Path) -> Result<()> {
    let script =
        r#"<?php echo "ran $_SERVER[SCRIPT_FILENAME] ", @$_SERVER['PATH_INFO'], @$_SERVER['front_controller_active'];"#;
    let paths = "index.php remote.php console.php wp-admin/index.php wp-content/uploads/a.php data/a.txt public/index.php \
        apps/richdocumentscode/proxy.php apps/a/b.inc composer.json core/shipped.json wp-admin/includes/a.php public/other.php public/assets/a.css storage/app/public/a.txt";
    for path in paths.split(' ') {
        let file = files.join("shop").join(path);
        std::fs::create_dir_all(file.parent().context(path)?)?;
        std::fs::write(file, if path.ends_with(".php") || path.ends_with(".inc") { script } else { "static" })?;
    }
    std::os::unix::fs::symlink(files.join("shop/storage/app/public"), files.join("shop/public/storage"))?;
    Ok(std::os::unix::fs::symlink("shop", files.join("html"))?)
}

impl StandIns {
    async fn start(context: &Context) -> Result<Self> {
        let files = context.path("files");
        write_applications(&files)?;
        let discovery = |request: Request<Incoming>| async move {
            let issuer = format!("http://{}", request.headers()["host"].to_str().unwrap_or_default());
            let document = json!({
                "issuer": issuer, "authorization_endpoint": format!("{issuer}/login"),
                "token_endpoint": format!("{issuer}/token"), "jwks_uri": format!("{issuer}/keys"),
            });
            Response::new(Full::from(document.to_string()))
        };
        Ok(Self {
            web: Upstream::echo().await?,
            second: Upstream::saying("second").await?,
            provider: Upstream::serve(discovery).await?,
            ranges: Upstream::saying(TRUSTED).await?,
            database: free_address()?,
            game: UdpSocket::bind("127.0.0.1:0").await?,
            fpm: Fpm::start(free_address()?)?,
            device: Device::start(context, "-cipher DEFAULT@SECLEVEL=0").await?,
            files,
        })
    }

    /// Replaces the addresses of the page, and fails if a URL is left that is not on loopback.
    fn fill(&self, text: &str) -> Result<String> {
        let (web, second) = (self.web.address.to_string(), self.second.address.to_string());
        let replacements: [(&[&str], String); 16] = [
            (&["host.docker.internal:8923", "tasks.anubis:8923"], web.clone()),
            (&["host.docker.internal:8123", "tasks.web:8123", "game.internal:25565", "tasks.game:25565"], web.clone()),
            (&["game.internal:19132", "tasks.game:19132"], self.game.local_addr()?.to_string()),
            (&["*:25565:", "*:19132:"], format!("*:{}:", self.database.port())),
            (&["/srv", "/var/www"], self.files.display().to_string()),
            (&["tasks.php:9000", "php:9000"], self.fpm.address.to_string()),
            (&["host.docker.internal:3000", "tasks.web:3000", "db.internal:5432", "tasks.db:5432"], web),
            (&["host.docker.internal:4000", "tasks.api:4000", "tasks.canary:3000", "10.8.0.2:3000"], second),
            (&["*:5432:"], format!("*:{}:", self.database.port())),
            (&["10.0.0.0/8"], format!("{TRUSTED}/32")),
            (&["192.168.1.0/24"], format!("{LAN}/32")),
            (&["192.168.1.2"], self.device.address.to_string()),
            (&["https://id.example"], self.provider.url()),
            (&["${OIDC_SECRET}"], "from-the-provider".to_owned()),
            (&["https://www.cloudflare.com"], self.ranges.url()),
            (&[":8080", ":8443"], "127.0.0.1:0".to_owned()),
        ];
        let mut text = text.to_owned();
        for (documented, real) in replacements {
            text = documented.iter().fold(text, |text, documented| text.replace(documented, &real));
        }
        let is_local = |rest: &str| rest.starts_with("127.0.0.1:") || rest.starts_with(HOST);
        ensure!(text.split("://").skip(1).all(is_local), "a URL has no stand-in:\n{text}");
        Ok(text)
    }
}

struct Client<'a> {
    https: Https,
    node: &'a Node,
    stand_ins: &'a StandIns,
}

impl Client<'_> {
    async fn check_effect(&self, title: &str) -> Result<()> {
        let browser = [("accept", "text/html"), ("sec-fetch-mode", "navigate")];
        match title {
            "Proxy a port" => expect(&self.get("/cart", &[]).await?, 200, "GET /cart "),
            "Redirect www to the apex" => {
                let answer = self.https.get(self.node.https, "www.shop.example", "/a?b=c").await?;
                ensure!(answer.header("location") == "https://shop.example/a?b=c", "{:?}", answer.headers);
                expect(&answer, 308, "")
            }
            "Redirect only the root path" => {
                for (path, location) in [("/", "/admin/"), ("/?a=b", "/admin/?a=b")] {
                    let answer = self.get(path, &[]).await?;
                    ensure!(answer.header("location") == location, "{:?}", answer.headers);
                }
                expect(&self.get("/admin/", &[]).await?, 200, "GET /admin/ ")
            }
            "Application in a subfolder" => {
                let answer = self.get("/wiki/page", &[]).await?;
                expect(&answer, 200, "GET /page ")?;
                expect(&answer, 200, "x-forwarded-prefix: /wiki")?;
                expect(&self.get("/page", &[]).await?, 404, "")
            }
            "Mixed content" => {
                let answer = self.get("/", &[]).await?;
                ensure!(
                    answer.header("content-security-policy") == "upgrade-insecure-requests",
                    "{:?}",
                    answer.headers
                );
                expect(&answer, 200, "GET / ")
            }
            "Home Assistant" => expect(&self.get("/", &[]).await?, 200, "x-forwarded-for: 127.0.0.1"),
            "LAN-only site" => {
                expect(&self.get_from(LAN, "/", &[]).await?, 200, "GET / ")?;
                expect(&self.get("/", &[("x-forwarded-for", LAN)]).await?, 403, "")
            }
            "Block bots by user agent" => {
                expect(&self.get("/", &[("user-agent", "Mozilla/5.0 (compatible; GPTBot/1.2)")]).await?, 403, "")?;
                expect(&self.get("/", &[("user-agent", "Mozilla/5.0")]).await?, 200, "GET / ")
            }
            "Block bots with Anubis" => expect(&self.get("/", &[]).await?, 200, "x-real-ip: 127.0.0.1"),
            "Game server or SSH" => self.check_game_server().await,
            "Cloudflare Tunnel" => self.check_tunnel().await,
            "Single-page application with an API" => {
                expect(&self.get("/orders/7", &browser).await?, 200, "app")?;
                expect(&self.get("/missing.js", &[]).await?, 404, "")?;
                expect(&self.get("/api/orders", &[]).await?, 200, "second")
            }
            "Application with a public directory" => {
                let asset = self.get("/assets/a.css", &[]).await?;
                ensure!(asset.header("cache-control").contains("immutable"), "{:?}", asset.headers);
                expect(&asset, 200, "static")?;
                expect(&self.get("/cart", &[]).await?, 200, "GET /cart ")
            }
            "WordPress" => {
                expect(&self.get("/first-post/", &[]).await?, 200, "/html/index.php")?;
                expect(&self.get("/wp-admin/", &[]).await?, 200, "/html/wp-admin/index.php")?;
                expect(&self.get("/apps/a/b.inc", &[]).await?, 200, "/html/index.php")?;
                for path in ["/composer.json", "/wp-admin/includes/a.php"] {
                    expect(&self.get(path, &[]).await?, 404, "")?;
                }
                expect(&self.get("/wp-content/uploads/a.php", &[]).await?, 200, "/html/index.php")
            }
            "Laravel" => {
                expect(&self.get("/orders/7", &[]).await?, 200, "/html/public/index.php")?;
                expect(&self.get("/assets/a.css", &[]).await?, 200, "static")?;
                expect(&self.get("/storage/a.txt", &[]).await?, 200, "static")?;
                expect(&self.get("/other.php", &[]).await?, 200, "/html/public/index.php")
            }
            "Nextcloud" => {
                expect(&self.get("/apps/files/", &[]).await?, 200, "/html/index.php true")?;
                expect(&self.get("/remote.php/dav/data/.a.php", &[]).await?, 200, "/remote.php /dav/data/.a.php")?;
                let moved = self.get("/.well-known/caldav", &[]).await?;
                ensure!(moved.header("location") == "/remote.php/dav/", "{:?}", moved.headers);
                expect(&self.get("/apps/richdocumentscode/proxy.php", &[]).await?, 200, "/proxy.php")?;
                expect(&self.get("/remote.php/dav/a.inc", &[]).await?, 200, "/remote.php /dav/a.inc")?;
                expect(&self.get("/.well-known/webfinger", &[]).await?, 200, "/html/index.php")?;
                expect(&self.get("/apps/a/b.inc", &[]).await?, 200, "/html/index.php")?;
                for path in ["/console.php", "/composer.json", "/core/shipped.json", "/db_structure.xml"] {
                    expect(&self.get(path, &[]).await?, 404, "")?;
                }
                expect(&self.get("/%64ata/a.txt", &[]).await?, 404, "")
            }
            "Password" => {
                expect(&self.get("/", &[]).await?, 401, "")?;
                // anna:open sesame
                expect(&self.get("/", &[("authorization", "Basic YW5uYTpvcGVuIHNlc2FtZQ==")]).await?, 200, "GET / ")
            }
            "Password except on the LAN" => {
                expect(&self.get_from(LAN, "/", &[]).await?, 200, "GET / ")?;
                expect(&self.get("/", &[("x-forwarded-for", LAN)]).await?, 401, "")?;
                expect(&self.get("/", &[("authorization", "Basic YW5uYTpvcGVuIHNlc2FtZQ==")]).await?, 200, "GET / ")
            }
            "Device with a self-signed certificate" => expect(&self.get("/", &[]).await?, 200, "s_server"),
            "Single sign-on" => {
                let answer = self.get("/", &browser).await?;
                let location = answer.header("location");
                let is_login = location.starts_with(&format!("{}/login?", self.stand_ins.provider.url()));
                ensure!(is_login && location.contains("client_id=roo"), "{location} {}", answer.text());
                expect(&self.get("/", &[]).await?, 401, "")
            }
            "Canary" => {
                let mut count = 0;
                for _ in 0..20 {
                    count += usize::from(self.get("/", &[]).await?.text() == "second");
                }
                ensure!(count == 2, "the canary got {count} of 20 requests");
                Ok(())
            }
            "Database over TCP" => {
                let (address, get) = (self.stand_ins.database, || request(Method::GET, "db", "/", ""));
                expect(&exchange(socket_at(TRUSTED)?.connect(address).await?, get()).await?, 200, "GET / ")?;
                ensure!(send(address, get()).await.is_err(), "a client outside the list is served");
                Ok(())
            }
            "Behind Cloudflare" => {
                let visitor = [("x-forwarded-for", "203.0.113.7")];
                expect(&self.get_from(TRUSTED, "/", &visitor).await?, 200, "x-real-ip: 203.0.113.7")?;
                expect(&self.get("/", &visitor).await?, 200, "x-real-ip: 127.0.0.1")
            }
            "Behind a port forward" => {
                // The client names no port, and its connection arrives on another one than 80 or 443.
                let answer = send(self.node.http, request(Method::GET, HOST, "/a", "")).await?;
                ensure!(answer.header("location") == "https://shop.example/a", "{:?}", answer.headers);
                expect(&self.get("/a", &[]).await?, 200, "x-forwarded-port: 443")
            }
            "Machine behind WireGuard" => expect(&self.get("/", &[]).await?, 200, "second"),
            "Page for unknown hosts" => {
                expect(
                    &send(self.node.http, request(Method::GET, "other.example", "/", "")).await?,
                    404,
                    "No such site",
                )?;
                let answer = self.https.get(self.node.https, roo_proxy::CATCH_ALL_CERTIFICATE, "/").await?;
                expect(&answer, 404, "No such site")
            }
            "Security headers and a login for all sites" => {
                expect(&self.get("/", &[]).await?, 401, "")?;
                let answer = self.get("/", &[("authorization", "Basic YW5uYTpvcGVuIHNlc2FtZQ==")]).await?;
                let has_hsts = answer.header("strict-transport-security").starts_with("max-age=");
                ensure!(has_hsts && answer.header("x-frame-options") == "SAMEORIGIN", "{:?}", answer.headers);
                expect(&answer, 200, "GET / ")
            }
            "A login for all sites except on the LAN" => {
                expect(&self.get("/", &[]).await?, 401, "")?;
                expect(&self.get("/healthz", &[]).await?, 200, "GET /healthz ")?;
                expect(&self.get("/healthz/../a", &[]).await?, 401, "")?;
                expect(&self.get_from(LAN, "/", &[]).await?, 200, "GET / ")
            }
            _ => bail!("this recipe has no check"),
        }
    }

    async fn check_game_server(&self) -> Result<()> {
        let listener = self.stand_ins.database;
        expect(&send(listener, request(Method::GET, "game", "/", "")).await?, 200, "GET / ")?;

        UdpSocket::bind("127.0.0.1:0").await?.send_to(b"ping", listener).await?;
        let mut datagram = [0; 16];
        let length =
            tokio::time::timeout(crate::support::wait::PATIENCE, self.stand_ins.game.recv(&mut datagram)).await??;
        ensure!(&datagram[..length] == b"ping", "the game server got {:?}", &datagram[..length]);
        Ok(())
    }

    /// cloudflared connects to the plain HTTP port, and reports the visitor's address and scheme.
    async fn check_tunnel(&self) -> Result<()> {
        let send_from = async |source: &str| {
            let mut request = request(Method::GET, HOST, "/", "");
            request.headers_mut().insert("x-forwarded-for", "203.0.113.7".parse()?);
            request.headers_mut().insert("x-forwarded-proto", "https".parse()?);
            exchange(socket_at(source)?.connect(self.node.http).await?, request).await
        };

        expect(&send_from(TRUSTED).await?, 200, "x-real-ip: 203.0.113.7")?;
        expect(&send_from(LAN).await?, 308, "")
    }

    async fn get(&self, path: &str, headers: &[(&'static str, &str)]) -> Result<Answer> {
        self.get_from("127.0.0.1", path, headers).await
    }

    async fn get_from(&self, source: &str, path: &str, headers: &[(&'static str, &str)]) -> Result<Answer> {
        let mut request = request(Method::GET, HOST, path, "");
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse()?);
        }
        let stream = socket_at(source)?.connect(self.node.https).await?;
        exchange(self.https.over(stream, HOST, &["http/1.1"]).await?, request).await
    }
}

fn socket_at(source: &str) -> Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(source.parse()?, 0))?;
    Ok(socket)
}

fn expect(answer: &Answer, status: u16, text: &str) -> Result<()> {
    ensure!(answer.status == status && answer.text().contains(text), "{} {}", answer.status, answer.text());
    Ok(())
}
