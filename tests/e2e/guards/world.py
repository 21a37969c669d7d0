"""A node, its applications and a mock Docker engine, all on loopback."""

import hashlib
import http.client
import http.server
import json
import queue
import re
import shutil
import socketserver
import subprocess
import sys
import threading
import urllib.parse
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
from roo_tests import Node, Stuck, free_port, send, until

SECRET = "the secret of this test"
NETWORK, CONTAINER_ADDRESS = "n" * 64, "127.0.1.20"
TIMEOUT = 60


def request(address, target, headers, source, timeout):
    """The status and the body."""
    return send(address, "GET", target, None, headers, source, timeout)


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, status, body, headers=""):
        head = f"HTTP/1.1 {status} Mock\r\n{headers}Connection: close\r\nContent-Length: {len(body)}\r\n\r\n"
        self.wfile.write((head + body).encode())


def serve(kind, address, handle):
    attributes = {"daemon_threads": True, "handle_error": lambda *_: None, "request_queue_size": 64}
    server = type("Server", (kind,), attributes)(address, type("Handler", (Handler,), {"do_GET": handle}))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def application(name):
    """Answers every path with its name, and may be cached. Returns its port."""
    handle = lambda handler: handler.reply(200, name, "Cache-Control: public, max-age=600\r\n")
    return serve(socketserver.ThreadingTCPServer, (CONTAINER_ADDRESS, 0), handle).server_address[1]


class Engine:
    """The Docker daemon of a machine that is in no swarm."""

    def __init__(self, path):
        self.path, self.containers, self.streams, self.created = path, {}, [], 0
        serve(socketserver.ThreadingUnixStreamServer, str(path), lambda handler: self.handle(handler))

    def handle(self, handler):
        if "/events" not in handler.path or "scope" in handler.path:
            status, body = self.answer(urllib.parse.urlsplit(handler.path))
            return handler.reply(status, body if isinstance(body, str) else json.dumps(body))
        self.streams.append(stream := queue.Queue())
        handler.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        try:
            while line := stream.get():
                handler.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))
        finally:
            self.streams.remove(stream)

    def answer(self, url):
        path, query = re.sub(r"^/v[0-9.]+", "", url.path), dict(urllib.parse.parse_qsl(url.query))
        containers = list(self.containers.values())
        if path == "/_ping":
            return 200, "OK"
        if path == "/containers/json":
            filters = json.loads(query.get("filters", "{}"))
            states = filters.get("status") or ["running", *["exited"] * (query.get("all") in ("1", "true"))]
            labels = {label.partition("=")[0] for label in filters.get("label", ())}
            return 200, [one for one in containers if one["State"] in states and labels <= set(one["Labels"])]
        if path.startswith("/networks/"):
            subnets = {"Config": [{"Subnet": "127.0.1.0/24", "Gateway": "127.0.1.1"}]}
            return 200, {"Name": "forenet", "Id": NETWORK, "Driver": "bridge", "IPAM": subnets}
        for one in containers:
            if path == f"/containers/{one['Id']}/json":
                is_running = one["State"] == "running"
                state = {"Status": one["State"], "Running": is_running, "ExitCode": 0 if is_running else 1}
                return 200, {
                    **one,
                    "Name": one["Names"][0],
                    "Config": {"Labels": one["Labels"]},
                    "State": state,
                    "Created": "",
                }
        if path in ("/services", "/tasks", "/events"):
            return 503, {"message": "This node is not a swarm manager."}
        return 404, {"message": "not found"}

    def start(self, name, labels):
        self.created += 1
        network = {"NetworkID": NETWORK, "IPAddress": CONTAINER_ADDRESS, "Gateway": "127.0.1.1"}
        self.containers[name] = {
            "Id": hashlib.sha256(str(self.created).encode()).hexdigest(),
            "Names": ["/" + name],
            "Labels": labels,
            "State": "running",
            "Status": "Up 5 seconds",
            "Created": self.created,
            "Ports": [],
            "HostConfig": {"NetworkMode": "forenet"},
            "NetworkSettings": {"Networks": {"forenet": network}},
        }
        self.announce("start", self.containers[name])

    def exit(self, name):
        self.containers[name].update(State="exited", Status="Exited (1) 1 second ago")
        self.containers[name]["NetworkSettings"]["Networks"]["forenet"].update(IPAddress="", Gateway="")
        self.announce("die", self.containers[name])

    def remove(self, name):
        self.announce("destroy", self.containers.pop(name))

    def announce(self, action, one):
        actor = {"ID": one["Id"], "Attributes": {**one["Labels"], "name": one["Names"][0][1:], "exitCode": "1"}}
        event = {"Type": "container", "Action": action, "Actor": actor, "scope": "local", "time": 1}
        for stream in list(self.streams):
            stream.put(json.dumps(event).encode() + b"\n")


class NodeProcess(Node):
    """Follows the engine and the directory `files`. It keeps its ports over restarts."""

    def __init__(self, binary, folder, engine):
        self.binary, self.folder, self.engine, self.process = binary, folder, engine, None
        api, plain, https, raft, dns = (f"127.0.0.1:{free_port()}" for _ in range(5))
        self.environment = {"ROO_SECRET": SECRET, "ROO_API_LOCKED": "false"}
        token = subprocess.check_output([binary, "token"], env=self.environment, text=True).strip()
        super().__init__(api, plain, token, https=https, raft=raft, dns=dns)

    def start(self, *flags):
        addresses = {"http": self.http, "https": self.https, "api": self.api, "raft": self.raft, "resolver": self.dns}
        words = [f"--{name}={address}" for name, address in addresses.items()]
        words += ["--data-dir=data", "--apply=files", "--acme-directory=off", "--workers=1", "--start-delay=100ms"]
        words += ["--swarm", f"--docker-host=unix://{self.engine.path}", *flags]
        with open(self.folder / "log", "w") as log:
            options = {"cwd": self.folder, "env": self.environment, "stdout": log, "stderr": log}
            self.process = subprocess.Popen([self.binary, "run", *words], **options)
        until("the node has a leader", lambda: self.get("/roo/v1/status").get("state") == "ready")

    def kill(self, keeps_data=True):
        if self.process:
            self.process.kill()
            self.process.wait()
        if not keeps_data:
            shutil.rmtree(self.folder / "data")

    def run(self, *words, stdin=""):
        """Whether a command succeeds. It has no terminal."""
        environment = {"ROO_ADDR": self.api, "ROO_TOKEN": self.token, **self.environment}
        options = {"cwd": self.folder, "env": environment, "input": stdin, "timeout": TIMEOUT}
        done = subprocess.run([self.binary, *words], **options, text=True, capture_output=True, check=False)
        return done.returncode == 0

    def must_run(self, *words, stdin=""):
        if not self.run(*words, stdin=stdin):
            raise Stuck(f"`roo {' '.join(words)}` has failed, with the input {stdin!r}")
