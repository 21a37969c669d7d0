"""Starts gunicorn and the proxies on loopback. Each proxy gets one route to all instances."""

import asyncio
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

HOST = "app.test"
NAME = "web.app.test"

# The benchmark has its own network namespace. These are below the ephemeral range, so a stopped server keeps its port.
PORTS = itertools.count(10000)


def free_ports(count):
    return [next(PORTS) for _ in range(count)]


@dataclass
class Route:
    port: int
    instances: list[int]
    directory: Path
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


def release_nginx():
    """The build without `--with-debug`."""
    path = f"{Path.home()}/.cache/roo/tools/nginx-release/bin"
    return shutil.which("nginx", path=path) or sys.exit("nginx-release is missing: run misc/install.sh bench")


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


def nginx(route):
    paths = " ".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "scgi", "uwsgi"))
    upstream = "upstream app { " + " ".join(f"server {upstream};" for upstream in route.upstreams) + " }"
    handler = f"proxy_pass {route.protocol}://app" if "http" in route.protocol else f"{route.protocol}_pass app"
    if route.resolver:
        upstream, handler = f"resolver {route.resolver};", f"set $app {route.upstreams[0]}; proxy_pass http://$app"
    config = f"""
        user root root; daemon off; master_process off; pid pid; events {{ worker_connections 4096; }}
        http {{
            access_log off; {paths}
            {upstream}
            server {{ listen 127.0.0.1:{route.port}; location / {{ {handler}; }} }}
        }}"""
    return [release_nginx(), "-e", "stderr", "-p", ".", "-c"], config


def haproxy(route):
    """Tuned for failing instances."""
    lines = ["global", "maxconn 2048", "fcgi-app php", "docroot /www", "no option keep-conn"]
    options = "check observe layer7 error-limit 5 on-error mark-down "
    options += {"https": "ssl verify none", "grpc": "proto h2", "fastcgi": "proto fcgi"}.get(route.protocol, "")
    if route.resolver:
        lines += ["resolvers dns", f"nameserver mock {route.resolver}"]
        options += " resolvers dns resolve-prefer ipv4 init-addr none"
    lines += ["listen app", f"bind 127.0.0.1:{route.port}", "mode http", "balance leastconn", "option redispatch 1"]
    lines += ["retry-on all-retryable-errors", "http-request disable-l7-retry if METH_POST"]
    lines += ["option http-buffer-request", "timeout connect 1s", "timeout client 60s", "timeout server 60s"]
    if route.protocol == "fastcgi":
        lines.append("use-fcgi-app php")
    lines += [f"server app{index} {upstream} {options}" for index, upstream in enumerate(route.upstreams)]
    return [program("haproxy"), "-f"], "\n".join(lines) + "\n"


def caddy(route):
    """With retries and passive health checks, which are off by default."""
    transports = {
        "https": {"tls": {"insecure_skip_verify": True}},
        "grpc": {"versions": ["h2c", "2"]},
        "fastcgi": {"protocol": "fastcgi"},
    }
    handler = {
        "handler": "reverse_proxy",
        "upstreams": [{"dial": upstream} for upstream in route.upstreams],
        "transport": {"protocol": "http", **transports.get(route.protocol, {})},
        "load_balancing": {"selection_policy": {"policy": "least_conn"}, "try_duration": "5s"},
        "health_checks": {"passive": {"fail_duration": "30s", "unhealthy_status": [5]}},
    }
    if route.resolver:
        source = {"source": "a", "name": NAME, "port": str(route.instances[0]), "refresh": "1s"}
        handler |= {"upstreams": [], "dynamic_upstreams": {**source, "resolver": {"addresses": [route.resolver]}}}
    listen = [f"127.0.0.1:{route.port}"]
    server = {"listen": listen, "routes": [{"handle": [handler]}], "automatic_https": {"disable": True}}
    config = {"admin": {"disabled": True}, "apps": {"http": {"servers": {"app": server}}}}
    return [program("caddy"), "run", "--config"], json.dumps(config)


PROXIES = {"Roo": roo, "nginx": nginx, "HAProxy": haproxy, "Caddy": caddy}


class Servers:
    """The processes of one measurement, by port."""

    def __init__(self, directory):
        self.directory = Path(directory)
        self.processes = {}

    def start_proxy(self, name, port, instances, **options):
        command, config = PROXIES[name](Route(port, instances, self.directory, **options))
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
