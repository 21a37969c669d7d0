"""Starts gunicorn and the proxies on loopback. Each proxy gets one route to all instances."""

import asyncio
import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

HOST = "app.test"


def free_ports(count):
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def program(name):
    """Prefers the copy from conda-forge, which is newer than Debian's."""
    path = f"{Path.home()}/.cache/roo/tools/{name}/bin:{os.environ['PATH']}:/usr/sbin"
    return shutil.which(name, path=path) or sys.exit(f"{name} is missing: run misc/install.sh bench")


def roo(port, upstreams):
    binary = Path(os.environ.get("ROO_BIN", "target/release/roo")).resolve()
    listeners = [f"--http=127.0.0.1:{port}", *(f"--{name}=127.0.0.1:0" for name in ("https", "api", "raft"))]
    config = json.dumps({"routes": {f"{HOST}:http": {"to": upstreams}}})
    return [binary, "run", "--acme-directory=off", *listeners, "--apply"], config


def nginx(port, upstreams):
    paths = " ".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "scgi", "uwsgi"))
    servers = " ".join(f"server {upstream};" for upstream in upstreams)
    config = f"""
        user root root; daemon off; master_process off; pid pid; events {{ worker_connections 4096; }}
        http {{
            access_log off; {paths}
            upstream app {{ {servers} }}
            server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://app; }} }}
        }}"""
    return [program("nginx"), "-e", "stderr", "-p", ".", "-c"], config


def haproxy(port, upstreams):
    lines = ["global", "maxconn 2048", "listen app", f"bind 127.0.0.1:{port}", "mode http", "option redispatch"]
    lines += ["timeout connect 5s", "timeout client 60s", "timeout server 60s"]
    lines += [f"server app{index} {upstream} check" for index, upstream in enumerate(upstreams)]
    return [program("haproxy"), "-f"], "\n".join(lines) + "\n"


def caddy(port, upstreams):
    """With retries and passive health checks, which are off by default."""
    handler = {
        "handler": "reverse_proxy",
        "upstreams": [{"dial": upstream} for upstream in upstreams],
        "load_balancing": {"selection_policy": {"policy": "least_conn"}, "try_duration": "5s"},
        "health_checks": {"passive": {"fail_duration": "30s", "unhealthy_status": [5]}},
    }
    server = {"listen": [f"127.0.0.1:{port}"], "routes": [{"handle": [handler]}], "automatic_https": {"disable": True}}
    config = {"admin": {"disabled": True}, "apps": {"http": {"servers": {"app": server}}}}
    return [program("caddy"), "run", "--config"], json.dumps(config)


PROXIES = {"Roo": roo, "nginx": nginx, "HAProxy": haproxy, "Caddy": caddy}


class Servers:
    """The processes of one measurement, by port."""

    def __init__(self, directory):
        self.directory = Path(directory)
        self.processes = {}

    def start_proxy(self, name, port, upstream_ports):
        command, config = PROXIES[name](port, [f"127.0.0.1:{upstream}" for upstream in upstream_ports])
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
