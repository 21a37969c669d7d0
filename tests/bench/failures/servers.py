"""Starts gunicorn and the proxies on loopback. Each proxy gets one route to all instances.

No one configuration of a peer suits every fault. For example, a health check that ejects one of three instances also ejects the
only instance while that restarts. So each peer gets the settings that suit the `Kind` of the row. Roo gets none.
"""

import asyncio
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

HOST = "app.test"
NAME = "web.app.test"

# The benchmark has its own network namespace. These are below the ephemeral range, so a stopped server keeps its port.
PORTS = itertools.count(10000)


def free_ports(count):
    return [next(PORTS) for _ in range(count)]


class Kind(Enum):
    """The situation for which the peers are tuned."""

    ONE_OF_SEVERAL = auto()
    ROLLING_RESTART = auto()
    ONLY_INSTANCE = auto()
    BUFFERING = auto()


@dataclass
class Route:
    port: int
    instances: list[int]
    directory: Path
    kind: Kind
    protocol: str = "http"
    # A DNS server. With it, the only instance is known by its name.
    resolver: str | None = None

    @property
    def upstreams(self):
        return [f"{NAME if self.resolver else '127.0.0.1'}:{port}" for port in self.instances]


def program(name):
    """Prefers the copy from conda-forge, which is newer than Debian's."""
    path = f"{Path.home()}/.cache/roo/tools/{name}/bin:{os.environ['PATH']}:/usr/sbin"
    return shutil.which(name, path=path) or sys.exit(f"{name} is missing: run misc/install.sh bench")


def roo(route):
    binary = Path(os.environ.get("ROO_BIN", "target/release/roo")).resolve()
    flags = [f"--http=127.0.0.1:{route.port}", *(f"--{name}=127.0.0.1:0" for name in ("https", "api", "raft"))]
    document = {"to": [f"{route.protocol.replace('grpc', 'h2c')}://{upstream}" for upstream in route.upstreams]}
    if route.protocol == "https":
        document["tls"] = {"insecure": True}
    if route.protocol == "fastcgi":
        root = route.directory / "www"
        root.mkdir()
        (root / "index.php").touch()
        document["files"] = {"root": str(root)}
        flags.append(f"--file-roots={root}")
    if route.resolver:
        flags.append(f"--resolver={route.resolver}")
    config = json.dumps({"routes": {f"{HOST}:http": document}})
    return [binary, "run", "--acme-directory=off", *flags, "--apply"], config


def nginx(route: Route) -> tuple[list[str], str]:
    """nginx buffers by default, and has no setting that waits for an instance."""
    module = "proxy" if "http" in route.protocol else route.protocol
    retried = "error timeout invalid_header http_500 http_503"
    settings = f"{module}_connect_timeout 1s; {module}_next_upstream {retried};"
    if module != "grpc":
        # A frozen instance then keeps its abandoned request, so `least_conn` avoids that instance.
        settings += f" {module}_ignore_client_abort on;"
    server = "" if route.kind is Kind.ONE_OF_SEVERAL else "max_fails=0"
    return nginx_with(route, balancing="least_conn;", server=server, settings=settings)


def nginx_with(route: Route, balancing: str = "", server: str = "", settings: str = "") -> tuple[list[str], str]:
    paths = " ".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "scgi", "uwsgi"))
    servers = " ".join(f"server {upstream} {server};" for upstream in route.upstreams)
    upstream = f"upstream app {{ {balancing} {servers} }}"
    handler = f"proxy_pass {route.protocol}://app" if "http" in route.protocol else f"{route.protocol}_pass app"
    if route.resolver:
        upstream, handler = f"resolver {route.resolver};", f"set $app {route.upstreams[0]}; proxy_pass http://$app"
    config = f"""
        user root root; daemon off; master_process off; pid pid; events {{ worker_connections 4096; }}
        http {{
            access_log off; {paths}
            {upstream}
            server {{ listen 127.0.0.1:{route.port}; location / {{ {settings} {handler}; }} }}
        }}"""
    return [program("nginx"), "-e", "stderr", "-p", ".", "-c"], config


def haproxy(route: Route) -> tuple[list[str], str]:
    process = ["maxconn 2048"]
    proxy = ["mode http", "balance leastconn", "option http-buffer-request"]
    proxy += ["retry-on all-retryable-errors", "http-request disable-l7-retry if METH_POST"]
    proxy += ["timeout connect 1s", "timeout client 60s", "timeout server 60s"]
    server = {"https": "ssl verify none", "grpc": "proto h2", "fastcgi": "proto fcgi"}.get(route.protocol, "")

    match route.kind:
        case Kind.ONE_OF_SEVERAL:
            proxy += ["option redispatch 1", "option httpchk GET /", "timeout check 1s"]
            proxy += ["http-check expect status 200", "http-check expect string received"]
            server += " check inter 250ms fall 1 observe layer7 error-limit 1 on-error mark-down"
            server += {"grpc": " check-proto h2", "fastcgi": " check-proto fcgi"}.get(route.protocol, "")
        case Kind.ROLLING_RESTART:
            proxy.append("option redispatch 1")
        case Kind.ONLY_INSTANCE:
            # HAProxy waits for a second before it connects again, but not before it repeats a request. So the request
            # is repeated many times while a published port accepts and closes connections.
            proxy.append("retries 100000")
        case Kind.BUFFERING:
            # HAProxy buffers only what fits into one buffer.
            process.append("tune.bufsize 16777216")
            proxy.append("http-request del-header Transfer-Encoding if METH_POST")
            proxy.append("http-request set-header Content-Length %[req.body_size] if METH_POST")

    sections = ["fcgi-app php", "docroot /www", "no option keep-conn"]
    if route.protocol == "fastcgi":
        proxy.append("use-fcgi-app php")
    if route.resolver:
        sections += ["resolvers dns", f"nameserver mock {route.resolver}"]
        server += " resolvers dns resolve-prefer ipv4 init-addr none"

    proxy += [f"server app{index} {upstream} {server}" for index, upstream in enumerate(route.upstreams)]
    lines = ["global", *process, *sections, "listen app", f"bind 127.0.0.1:{route.port}", *proxy]
    return [program("haproxy"), "-f"], "\n".join(lines) + "\n"


def caddy(route: Route) -> tuple[list[str], str]:
    transports = {
        "https": {"tls": {"insecure_skip_verify": True}},
        "grpc": {"versions": ["h2c", "2"]},
        "fastcgi": {"protocol": "fastcgi"},
    }
    handler = {
        "handler": "reverse_proxy",
        "upstreams": [{"dial": upstream} for upstream in route.upstreams],
        "transport": {"protocol": "http", "dial_timeout": "1s", **transports.get(route.protocol, {})},
        "load_balancing": {"selection_policy": {"policy": "least_conn"}, "try_duration": "10s"},
    }

    check = {"uri": "/", "interval": "100ms", "timeout": "1s", "expect_body": "received"}
    match route.kind:
        case Kind.ONE_OF_SEVERAL:
            handler["health_checks"] = {"active": check, "passive": {"fail_duration": "30s", "unhealthy_status": [5]}}
        case Kind.ROLLING_RESTART:
            handler["health_checks"] = {"active": check}
        case Kind.BUFFERING:
            handler |= {"request_buffers": 16 << 20, "response_buffers": 16 << 20}

    if route.resolver:
        source = {"source": "a", "name": NAME, "port": str(route.instances[0]), "refresh": "1s"}
        handler |= {"upstreams": [], "dynamic_upstreams": {**source, "resolver": {"addresses": [route.resolver]}}}
    listen = [f"127.0.0.1:{route.port}"]
    server = {"listen": listen, "routes": [{"handle": [handler]}], "automatic_https": {"disable": True}}
    config = {"admin": {"disabled": True}, "apps": {"http": {"servers": {"app": server}}}}
    return [program("caddy"), "run", "--config"], json.dumps(config)


PROXIES = {"Roo": roo, "nginx-defaults": nginx_with, "nginx": nginx, "HAProxy": haproxy, "Caddy": caddy}


class Servers:
    """The processes of one measurement, by port."""

    def __init__(self, directory):
        self.directory = Path(directory)
        self.processes = {}

    def start_proxy(self, name, port, instances, kind, **options):
        command, config = PROXIES[name](Route(port, instances, self.directory, kind, **options))
        (self.directory / "config").write_text(config)
        self.start(port, [*command, self.directory / "config"])

    def start_app(self, port, concurrency="--threads=16", fault=""):
        options = [f"--bind=127.0.0.1:{port}", f"--pythonpath={Path(__file__).resolve().parent}", "--timeout=99"]
        self.start(port, [sys.executable, "-B", "-m", "gunicorn", *options, concurrency, f"--env=FAULT={fault}", "app"])

    def start(self, port, command):
        with (self.directory / "log").open("a") as log:
            self.processes[port] = subprocess.Popen(
                command,
                cwd=self.directory,
                env={"HOME": self.directory},
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def freeze(self, port):
        os.killpg(self.processes[port].pid, signal.SIGSTOP)

    async def stop(self, port):
        self.processes[port].terminate()
        await asyncio.to_thread(self.processes[port].wait)
        del self.processes[port]

    def kill(self, port):
        process = self.processes.pop(port)
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def close(self):
        for port in list(self.processes):
            self.kill(port)
