//! CPU time of a request to PHP-FPM, beside nginx.

use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::json;

use crate::contest::{self, Proxy};
use crate::load::{IN_FLIGHT, Target};
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::LOAD_CORE;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::fpm::Fpm;
use crate::support::wait::until;
use crate::table::Table;
use crate::{cpu, nginx, ports};

const TCP_HOST: &str = "tcp.test";
const UNIX_HOST: &str = "unix.test";

/// The variables of nginx's `fastcgi.conf`.
const NGINX_PARAMS: &str = "SCRIPT_FILENAME $document_root$fastcgi_script_name, QUERY_STRING $query_string, \
    REQUEST_METHOD $request_method, CONTENT_TYPE $content_type, CONTENT_LENGTH $content_length, SCRIPT_NAME $fastcgi_script_name, \
    REQUEST_URI $request_uri, DOCUMENT_URI $document_uri, DOCUMENT_ROOT $document_root, SERVER_PROTOCOL $server_protocol, \
    REQUEST_SCHEME $scheme, HTTPS $https if_not_empty, GATEWAY_INTERFACE CGI/1.1, SERVER_SOFTWARE nginx, REMOTE_ADDR $remote_addr, \
    REMOTE_PORT $remote_port, SERVER_ADDR $server_addr, SERVER_PORT $server_port, SERVER_NAME $server_name, REDIRECT_STATUS 200";

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let (context, [address]) = (Context::new(), ports::free()?);
    let (fpm, root) = (Fpm::start(address)?, context.path("www"));
    std::fs::create_dir(&root)?;
    std::fs::write(root.join("index.php"), "<?php echo str_repeat('x', 1024);")?;
    let proxies = [start_roo(&context, &fpm, &root).await?, start_nginx(&context, &fpm, &root)?];
    let cases = [
        ("script, TCP", Target::new(TCP_HOST, "/index.php")),
        ("permalink, TCP", Target::new(TCP_HOST, "/posts/7")),
        ("permalink, Unix socket", Target::new(UNIX_HOST, "/posts/7")),
    ];
    let loads = cases.each_ref().map(|(_, target)| proxies.each_ref().map(|proxy| (proxy, target))).concat();
    contest::wait_until_served(&loads).await?;
    cpu::pin(&[fpm.process.id()], LOAD_CORE)?;
    let figures = contest::cpu_per_request(options, &loads).await?;

    let mut table = Table::new(["CPU µs per request", "Roo", "nginx", "Roo / nginx"]);
    for ((name, _), row) in cases.iter().zip(figures.chunks(proxies.len())) {
        let cpu = |column: usize| format!("{:.1}", row[column].median());
        table.row([(*name).to_owned(), cpu(0), cpu(1), row[0].over(&row[1]).to_string()]);
    }
    Ok(format!(
        "\n### PHP\n\nBeside nginx {}, each with one worker, in front of the same PHP-FPM. {IN_FLIGHT} connections request a page of \
         1 KiB. Both look the script up on disk, and connect for each request.\n\n{table}",
        nginx::version(&Peer::Nginx.path()),
    ))
}

async fn start_roo(context: &Context, fpm: &Fpm, root: &Path) -> Result<Proxy> {
    let sockets = fpm.socket.parent().context("the socket has no directory")?;
    let start =
        Start::new(context, "roo").environment("ROO_FILE_ROOTS", root).environment("ROO_UNIX_UPSTREAMS", sockets);
    let node = start.spawn().await?;
    node.ready().await?;
    for (host, to) in [(TCP_HOST, fpm.url()), (UNIX_HOST, format!("fastcgi+unix:{}", fpm.socket.display()))] {
        let route = json!({"to": to, "files": {"root": root}}).to_string();
        until("the route is accepted", async || node.route(&format!("{host}:http"), &route).await).await?;
    }
    Ok(Proxy { name: "Roo", address: node.http, server: node.process.into() })
}

fn start_nginx(context: &Context, fpm: &Fpm, root: &Path) -> Result<Proxy> {
    let [address] = ports::free()?;
    let params = NGINX_PARAMS.replace(',', "; fastcgi_param");
    let servers = [(TCP_HOST, fpm.address.to_string()), (UNIX_HOST, format!("unix:{}", fpm.socket.display()))];
    let servers = servers.map(|(host, to)| {
        format!(
            r"server {{
                listen {address};
                server_name {host};
                root {};
                location / {{ try_files $uri $uri/ /index.php?$query_string; }}
                location ~ \.php$ {{ try_files $uri =404; fastcgi_param {params}; fastcgi_pass {to}; }}
              }}",
            root.display()
        )
    });
    Ok(Proxy {
        name: "nginx",
        address,
        server: nginx::spawn(context, &Peer::Nginx.path(), "nginx", &servers.concat())?,
    })
}
