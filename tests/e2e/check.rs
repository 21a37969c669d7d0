//! `roo check` on Compose files.

use std::fmt::Write as _;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use crate::support::cli::text;
use crate::support::context::{Context, roo_bin};
use crate::support::{Result, ensure};

mod exposure;
mod traefik;

const SHOP: &str =
    "services:\n  web:\n    network_mode: host\n    labels: {roo.host: shop.example, roo.port: \"80\"}\n";
const ROUTE: &str = "https://shop.example  http://tasks.web:80";

/// A directory that holds `shop.yml`, in which `roo check` runs.
struct Project(Context);

impl Project {
    fn with(files: &[(&str, &str)]) -> Result<Self> {
        let project = Self(Context::new());
        project.write("shop.yml", SHOP)?;
        files.iter().try_for_each(|(name, content)| project.write(name, content))?;
        Ok(project)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.0.path(name);
        std::fs::create_dir_all(path.parent().unwrap_or(self.0.dir()))?;
        Ok(std::fs::write(path, content)?)
    }

    /// Runs `roo check ARGS` with `shop.yml` on standard input; expects the exit code and `parts` in the output.
    async fn expect(&self, args: &str, code: i32, parts: &[&str]) -> Result<String> {
        let mut command = Command::new(roo_bin());
        command.arg("check").args(args.split_whitespace()).current_dir(self.0.dir()).env_clear();
        let output = command.stdin(Stdio::from(std::fs::File::open(self.0.path("shop.yml"))?)).output().await?;
        let printed = text(&output);
        let is_expected = output.status.code() == Some(code) && parts.iter().all(|part| printed.contains(part));
        ensure!(
            is_expected,
            "roo check {args}: expected exit code {code} and {parts:?}, got {}:\n{printed:.2000}",
            output.status
        );
        Ok(printed)
    }
}

/// A file with the service `web`, whose further lines are `lines`.
fn web(lines: &str) -> String {
    format!("services:\n  web:\n    network_mode: host\n    {}\n", lines.replace('\n', "\n    "))
}

#[tokio::test]
async fn include_is_followed() -> Result<()> {
    let project = Project::with(&[
        ("only.yml", "include: [shop.yml]"),
        ("beside.yml", "include: [shop.yml, only.yml]\nservices:\n  db: {image: db}"),
        ("long.yml", "include:\n  - path: [shop.yml, sub/port.yml]\n    env_file: sub/.env"),
        ("nested.yml", "include: [sub/compose.yml]"),
        ("sub/compose.yml", "name: ignored\ninclude: [../shop.yml]\nservices: {web: {labels: [roo.port=$PORT]}}"),
        ("sub/port.yml", "services: {web: {labels: [roo.port=$PORT]}}"),
        ("sub/.env", "PORT=81"),
        ("cycle.yml", "include: [./sub/../cycle.yml]"),
        ("missing.yml", "include: [nowhere.yml]"),
        ("remote.yml", "include: ['oci://registry.invalid/shop']"),
    ])?;
    for file in ["only.yml", "beside.yml"] {
        project.expect(&format!("--strict {file}"), 0, &[ROUTE]).await?;
    }
    for file in ["long.yml", "nested.yml"] {
        project.expect(&format!("--strict {file}"), 0, &["http://tasks.web:81"]).await?;
    }
    project.expect("cycle.yml", 1, &["`include` forms a cycle"]).await?;
    project.expect("missing.yml", 2, &["missing.yml: cannot read nowhere.yml"]).await?;
    project.expect("remote.yml", 1, &["docker compose config"]).await.map(drop)
}

#[tokio::test]
async fn extends_and_label_file_are_followed() -> Result<()> {
    let project = Project::with(&[
        ("file.yml", "services:\n  web:\n    extends: {file: shop.yml, service: web}"),
        (
            "chain.yml",
            "services:\n  base: {extends: {file: sub/base.yml, service: a}, labels: [roo.host=base.example]}\n  web: {extends: base, labels: [roo.host=shop.example]}",
        ),
        ("sub/base.yml", "services:\n  a: {network_mode: host, label_file: port.labels}"),
        ("sub/port.labels", "\u{feff}# the port\r\nroo.port=80\r\n"),
        ("labels.yml", &web("label_file: [host.labels, sub/port.labels]\nlabels: {roo.host: shop.example}")),
        ("host.labels", "roo.host=overridden.example\nroo.port=1"),
        ("cycle.yml", "services: {a: {extends: b}, b: {extends: a}}"),
        ("unknown.yml", "services: {a: {extends: b}}"),
    ])?;
    project.expect("--strict file.yml", 0, &[ROUTE]).await?;
    project.expect("chain.yml", 0, &[ROUTE]).await?;
    project.expect("--strict labels.yml", 0, &[ROUTE]).await?;
    project.expect("cycle.yml", 1, &["forms a cycle"]).await?;
    project.expect("unknown.yml", 1, &["`b`, which is not a service in unknown.yml"]).await.map(drop)
}

#[tokio::test]
async fn later_files_reset_and_override() -> Result<()> {
    let project = Project::with(&[])?;
    for reset in [&web("labels: !reset {}"), &web("labels: !reset"), "services: {web: !reset null}"] {
        project.write("later.yml", reset)?;
        let printed = project.expect("--strict shop.yml later.yml", 0, &["no service has a Roo label"]).await?;
        ensure!(!printed.contains("shop.example"), "{reset}: {printed}");
    }
    for labels in ["labels: !override [roo.host=shop.example]", "labels: {roo.port: !reset null}"] {
        project.write("later.yml", web(&format!("ports: ['81']\n{labels}")))?;
        project.expect("--strict shop.yml later.yml", 0, &["https://shop.example  http://tasks.web:81"]).await?;
    }
    for harmless in ["networks:\n  forenet: {external: true}", "# nothing yet", "services:", &web("labels:")] {
        project.write("later.yml", harmless)?;
        project.expect("--strict -f shop.yml -f later.yml", 0, &[ROUTE]).await?;
    }
    project.write("documents.yml", format!("---\n{SHOP}---\n{}", web("labels: [roo.port=82]")))?;
    project.expect("documents.yml", 0, &["http://tasks.web:82"]).await.map(drop)
}

#[tokio::test]
async fn default_files_and_standard_input_are_read() -> Result<()> {
    let project = Project::with(&[("sub/docker-compose.yaml", SHOP)])?;
    project.expect("--strict -", 0, &[ROUTE]).await?;
    project.expect("--strict sub", 0, &[ROUTE]).await?;
    project.expect(".", 2, &["there is no compose.yml"]).await?;
    project.write("compose.yml", SHOP)?;
    project.expect("--strict", 0, &[ROUTE, "compose.yml"]).await?;
    project.write("compose.override.yml", web("labels: [roo.port=81]"))?;
    project.expect("--strict", 0, &["http://tasks.web:81", "compose.override.yml"]).await.map(drop)
}

#[tokio::test]
async fn variables_come_from_env_files() -> Result<()> {
    let project = Project::with(&[
        ("sub/compose.yml", &web("labels: {roo.host: \"${SHOP_HOST:-shop.localhost}\", roo.port: \"80\"}")),
        ("sub/.env", "SHOP_HOST=shop.example\r\n"),
        ("other.env", "SHOP_HOST='other.example'"),
        (
            "network.yml",
            &(SHOP.replace("network_mode: host", "networks: [\"${NET:-forenet}\"]")
                + "networks:\n  forenet: {external: true}"),
        ),
    ])?;
    project.expect("--strict sub/compose.yml", 0, &[ROUTE, "`docker stack deploy` does not read"]).await?;
    project.expect("--env-file other.env sub/compose.yml", 0, &["https://other.example"]).await?;
    project.expect("--strict network.yml", 0, &[ROUTE]).await.map(drop)
}

#[tokio::test]
async fn misplaced_and_repeated_labels_are_reported() -> Result<()> {
    let project = Project::with(&[])?;
    for (lines, expected) in [
        ("deploy:\n  labels:\n  roo.host: shop.example", "roo.host is under `deploy` (line 6), not under `labels`"),
        ("labels:\nroo.host: shop.example", "roo.host is under the service"),
        ("label: [roo.host=shop.example]", "roo.host is under `label`"),
        ("environment: {roo.host: shop.example}", "roo.host is under `environment`"),
        ("deploy:\n  placement:\n    labels: [roo.host=shop.example]", "under `deploy.placement.labels`"),
        ("deploy:\n  update_config: {roo.client-tls.ca: x}", "roo.client-tls.ca is under `deploy.update_config`"),
        ("labels:\n  roo:\n    host: shop.example", "labels cannot be nested"),
        ("labels:\n  - other=1\n    - roo.host=shop.example", "roo.host is indented too far"),
        ("labels:\n  - roo.host: shop.example", "write \"label=value\""),
        (
            "labels: [roo.host=a.example, roo.host=b.example, roo.port=80]",
            "roo.host appears twice in labels, and only the last",
        ),
        ("labels: {roo.host: a.example, roo.host: b.example, roo.port: 80}", "roo.host appears twice"),
        ("labels: [a=b]\nlabels: [c=d]", "line 5: the key `labels` appears twice"),
        ("labels:\n  roo.host: *.shop.example", "put a value that begins with `*` in quotes"),
        ("labels: {\"roo.\\e[31m\": 1, roo.host: a.example, roo.port: 80}", r"\u{1b}[31m"),
    ] {
        project.write("a.yml", web(lines))?;
        let printed = project.expect("--strict a.yml", 1, &[expected]).await?;
        ensure!(!printed.contains('\u{1b}'), "{printed}");
    }
    project.write("a.yml", format!("{SHOP}blog:\n  labels: [roo.host=blog.example]"))?;
    project.expect("a.yml", 1, &["`blog` is outside `services`"]).await?;
    project.write(
        "a.yml",
        format!("{SHOP}    depends_on: {{roo.db: {{}}}}\n    command: [roo.host=a]\n    x-old: {{roo.host: a}}"),
    )?;
    project.expect("--strict a.yml", 0, &[ROUTE]).await.map(drop)
}

#[tokio::test]
async fn a_route_to_the_published_port_is_a_warning() -> Result<()> {
    let project = Project::with(&[])?;
    let warning = "port 8080, which is the published port; inside the container it is 80";
    for (ports, code, parts) in [
        ("['8080:80']", 1, &[warning][..]),
        ("['127.0.0.1:8080:80/tcp']", 1, &[warning]),
        ("[{published: 8080, target: 80}]", 1, &[warning]),
        ("['8080:80', '9090:8080']", 0, &[]),
        ("['8080:80/udp']", 0, &[]),
    ] {
        let service =
            format!("{{networks: [n], ports: {ports}, labels: {{roo.host: shop.example, roo.port: '8080'}}}}");
        project.write("a.yml", format!("services: {{web: {service}}}\nnetworks: {{n: {{external: true}}}}"))?;
        project.expect("--strict --stack Shop a.yml", code, parts).await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_http_allow_list_beside_an_open_port_is_a_warning() -> Result<()> {
    let project = Project::with(&[])?;
    let native = "roo.host=shop.example, roo.port=80";
    let traefik = "traefik.enable=true, traefik.http.routers.web.rule=Host(`shop.example`), \
                   traefik.http.services.web.loadbalancer.server.port=80";
    let router = "traefik.tcp.routers.db.rule=HostSNI(`*`), traefik.tcp.routers.db.entrypoints=db, \
                  traefik.tcp.services.db.loadbalancer.server.port=5432";
    for (http, port, fix) in [
        (native, "roo.tcp.port=5432", Some("tcp://*:5432 is open to all clients: set roo.tcp.clients.allow")),
        (native, "roo.routes.dns.udp.port=53", Some("set roo.routes.dns.udp.clients.allow")),
        (native, "roo.tcp.port=5432, roo.tcp.clients.allow=0.0.0.0/0", None),
        (traefik, "roo.tcp.port=5432", Some("set roo.tcp.clients.allow")),
        (traefik, router, Some("set roo.routes.tcp-db.tcp.clients.allow")),
    ] {
        let labels = format!("[{http}, roo.clients.allow=10.0.0.0/8, {port}]");
        project.write("a.yml", format!("services:\n  web:\n    network_mode: host\n    labels: {labels}\n"))?;
        let args = "--strict --labels-from traefik --traefik-entrypoints db=tcp:5432 a.yml";
        match fix {
            Some(fix) => {
                project.expect(args, 1, &["warning: service web: roo.clients.allow applies only", fix]).await?
            }
            None => project.expect(args, 0, &["tcp://*:5432"]).await?,
        };
    }
    Ok(())
}

#[tokio::test]
async fn basic_auth_together_with_jwt_is_a_warning() -> Result<()> {
    let project = Project::with(&[])?;
    let basic = "'roo.auth.basic=alice:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M='";
    let jwt = "roo.auth.jwt.key=0123456789abcdef0123456789abcdef, roo.auth.jwt.algorithms=HS256";
    let warning = ["warning: service web:", "admits nobody", "remove auth.basic or auth.jwt"];
    for (auth, code, parts) in [(format!("{basic}, {jwt}").as_str(), 1, &warning[..]), (basic, 0, &[]), (jwt, 0, &[])] {
        let labels = format!("[roo.host=shop.example, roo.port=80, {auth}]");
        project.write("a.yml", format!("services:\n  web:\n    network_mode: host\n    labels: {labels}\n"))?;
        project.expect("--strict a.yml", code, parts).await?;
    }
    Ok(())
}

#[tokio::test]
async fn common_encodings_and_value_forms_are_read() -> Result<()> {
    let project = Project::with(&[
        ("duration.yml", &SHOP.replace("\"80\"", "\"80\", roo.timeout.response: 1m30s")),
        ("spaces.yml", &SHOP.replace("shop.example", "shop.example www.shop.example")),
        (
            "aliases.yml",
            &(0..500).fold("x-d: &d {image: a}\nservices:\n".to_owned(), |text, n| text + &format!("  s{n}: *d\n")),
        ),
    ])?;
    let windows = format!("\u{feff}{}", SHOP.replace('\n', " \r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for content in [windows.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        project.write("a.yml", content)?;
        project.expect("--strict a.yml", 0, &[ROUTE]).await?;
    }
    project.write("a.yml", [SHOP.as_bytes(), b"# caf\xe9"].concat())?;
    project.expect("a.yml", 2, &["line 5", "save it as UTF-8"]).await?;
    project.expect("--strict duration.yml", 0, &[ROUTE]).await?;
    project.expect("spaces.yml", 0, &["https://shop.example ", "https://www.shop.example "]).await?;
    project.expect("--strict aliases.yml", 0, &["no service has a Roo label"]).await.map(drop)
}

#[tokio::test]
async fn input_past_a_limit_is_refused() -> Result<()> {
    let nested = "${A:-".repeat(30_000) + "x" + &"}".repeat(30_000);
    let project = Project::with(&[("nested.yml", &web(&format!("image: \"{nested}\"")))])?;
    project.expect("nested.yml", 1, &["variables are nested more than 32 levels deep"]).await?;
    project.write("large.yml", vec![b'#'; (16 << 20) + 1])?;
    project.expect("large.yml", 2, &["larger than the limit of 16777216 bytes"]).await?;
    let mut extended = format!("services:\n  base: {{hostname: {}}}\n", "a".repeat(100_000));
    (0..1000).try_for_each(|n| writeln!(extended, "  s{n}: {{extends: base}}"))?;
    project.write("extended.yml", extended)?;
    project.expect("extended.yml", 1, &["expands to more than 64 MiB"]).await.map(drop)
}

/// Compares CPU time, which does not depend on what else the machine does.
#[tokio::test]
async fn time_is_linear_in_the_number_of_services() -> Result<()> {
    let project = Project::with(&[])?;
    let mut times = Vec::new();
    for count in [500, 4000] {
        let mut file = "name: shop\nservices:\n".to_owned();
        (0..count).try_for_each(|n| {
            writeln!(file, "  s{n}: {{networks: [n{n}], labels: [roo.host=s{n}.example, roo.port=80]}}")
        })?;
        file.push_str("networks:\n");
        (0..count).try_for_each(|n| writeln!(file, "  n{n}: {{external: true}}"))?;
        project.write("many.yml", file)?;
        let mut command = Command::new("bash");
        command.args(["-c", r#"TIMEFORMAT=%U; time "$0" check --strict many.yml >/dev/null"#]).arg(roo_bin());
        let output = command.current_dir(project.0.dir()).env("LC_ALL", "C").output().await?;
        ensure!(output.status.success(), "{:.2000}", text(&output));
        times.push(Duration::from_secs_f64(text(&output).trim().parse()?));
    }
    // Eight times the services take 64 times as long if time is quadratic.
    ensure!(times[1] < times[0].max(Duration::from_millis(20)) * 20, "{times:?}");
    Ok(())
}
