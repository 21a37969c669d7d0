"""Starts each proxy with one route and the same certificate. The peers are tuned for slow and distant links, and Roo is not."""

import os
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from network import HOST, Network

# These builds of nginx and HAProxy have no HTTP/3.
WITHOUT_HTTP3 = ("nginx", "conda-nginx", "HAProxy")
CONDA_NGINX = Path.home() / ".cache/roo/tools/nginx/bin/nginx"


@dataclass(frozen=True)
class Route:
    upstream: str
    is_h2c: bool = False
    serves_http3: bool = False
    # Roo sends the path /far to it.
    distant_upstream: str | None = None

    @property
    def url(self) -> str:
        return f"{'h2c' if self.is_h2c else 'http'}://{self.upstream}"


def program(name: str) -> str:
    tools = Path.home() / ".cache/roo/tools"
    path = f"{tools}/{name}-release/bin:{tools}/{name}/bin:{os.environ['PATH']}:/usr/sbin"
    return shutil.which(name, path=path) or sys.exit(f"{name} is missing: run misc/install.sh bench")


def create_certificate(assets: Path) -> None:
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 30"
    authority = f"{request} -subj /CN=benchmark -keyout ca.key -out ca.pem"
    leaf = f"""{request} -subj /CN={HOST} -keyout site.pem.key -out site.pem -CA ca.pem -CAkey ca.key
        -addext subjectAltName=DNS:{HOST} -addext basicConstraints=CA:FALSE"""
    for command in (authority, leaf):
        subprocess.run(command.split(), cwd=assets, check=True, capture_output=True)


def roo(binary: str, network: Network, route: Route) -> None:
    rules = f"  {HOST}:https:\n    to: ['{route.url}']\n"
    if route.distant_upstream:
        rules += f"  {HOST}:https/far:\n    to: ['http://{route.distant_upstream}']\n"
    routes = network.write("routes.yaml", f"routes:\n{rules}")
    flags = ["--https=0.0.0.0:443", "--http=127.0.0.1:0", "--raft=127.0.0.1:0", f"--apply={routes}"]
    if route.serves_http3:
        flags.append("--http3")
    network.start([binary, "run", "--acme-directory=off", *flags])

    certificate = network.assets / "site.pem"
    for _ in range(100):
        time.sleep(0.3)
        if network.start([binary, "cert", "import", f"--cert={certificate}", f"--key={certificate}.key"]).wait() == 0:
            return
    raise TimeoutError("Roo did not accept the certificate")


def start_nginx(network: Network, name: str, server: str, binary: str | None = None) -> None:
    paths = " ".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "scgi", "uwsgi"))
    config = f"""
        user root root; daemon off; master_process off; pid {name}.pid; events {{}}
        http {{ access_log off; {paths} server {{ {server} }} }}"""
    network.start([binary or program("nginx"), "-e", "stderr", "-p", ".", "-c", network.write(f"{name}.conf", config)])


def limit_unsent_bytes() -> None:
    """Lets an urgent response overtake others, which would otherwise wait in the kernel. Applies to this network namespace."""
    Path("/proc/sys/net/ipv4/tcp_notsent_lowat").write_text("16384")


def nginx(network: Network, route: Route, binary: str | None = None) -> None:
    limit_unsent_bytes()
    handler = f"grpc_pass {route.upstream}" if route.is_h2c else f"proxy_pass {route.url}"
    # TLS 1.3 is the default only since nginx 1.23.4.
    server = f"""
        listen 443 ssl http2; ssl_protocols TLSv1.3; client_max_body_size 0;
        ssl_certificate {network.assets}/site.pem; ssl_certificate_key {network.assets}/site.pem.key;
        location / {{ {handler}; }}"""
    start_nginx(network, "proxy", server, binary)


def conda_nginx(network: Network, route: Route) -> None:
    """conda-forge's nginx is newer than Debian's."""
    if not CONDA_NGINX.exists():
        sys.exit("conda-nginx is missing: run misc/install.sh bench with micromamba, or leave it out of --proxies")
    nginx(network, route, str(CONDA_NGINX))


def caddy(network: Network, route: Route) -> None:
    limit_unsent_bytes()
    config = f"""{{
            admin off
            auto_https off
            servers {{
                protocols h1 h2 {"h3" if route.serves_http3 else ""}
            }}
        }}
        https://{HOST} {{
            tls {network.assets}/site.pem {network.assets}/site.pem.key
            reverse_proxy {route.url}
        }}"""
    network.start([program("caddy"), "run", "--config", network.write("Caddyfile", config)])


def haproxy(network: Network, route: Route) -> None:
    limit_unsent_bytes()
    config = f"""
        global
            maxconn 1000
            tune.h2.initial-window-size 4194304
        listen app
            mode http
            bind :443 ssl crt {network.assets}/site.pem alpn h2,http/1.1
            timeout connect 5s
            timeout client 60s
            timeout server 60s
            server app {route.upstream} {"proto h2" if route.is_h2c else ""}\n"""
    network.start([program("haproxy"), "-f", network.write("haproxy.cfg", config)])
