"""Runs Roo's image in small containers under mixed load: `run.py IMAGE SECONDS`. Needs a local Docker daemon.

Roo must not be killed, and must serve a new visitor throughout. It may close the transfers of slow clients.
"""

import asyncio
import os
import random
import resource
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import application
import clients

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))
from roo_tests import Node, until

NAME = f"roo-small-{os.getpid()}"
TOKEN = "a-token-for-this-test"
SLOW_PAUSE = 0.5
RAMP_UP = 15
VISITOR_TIMEOUT = 30
MACHINES = {
    "128 MB, half a core": ["--memory=128m", "--memory-swap=128m", "--cpus=0.5", "--pids-limit=100"],
    "256 MB, 16 workers": ["--memory=256m", "--memory-swap=256m", "--env=ROO_WORKERS=16"],
}


@dataclass
class Load:
    """So many concurrent clients repeat one kind of visit."""

    visit: Callable
    fast: int
    slow: int


LOADS = [
    Load(clients.page, fast=100, slow=150),
    Load(clients.cached_page, fast=20, slow=30),
    Load(clients.download, fast=5, slow=40),
    Load(clients.file, fast=20, slow=30),
    Load(clients.upload, fast=5, slow=30),
    Load(clients.websocket, fast=5, slow=40),
    Load(clients.http3, fast=5, slow=20),
]


def docker(*arguments):
    return subprocess.check_output(["docker", *arguments], text=True).strip()


def inspect(template):
    return docker("container", "inspect", "--format", template, NAME)


@contextmanager
def network():
    """A network with no way out. Yields the host's address in it."""
    docker("network", "create", "--internal", NAME)
    try:
        yield docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", NAME)
    finally:
        docker("network", "rm", NAME)


@contextmanager
def site():
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        root.chmod(0o755)
        (root / "video.mp4").write_bytes(os.urandom(8 << 20))
        for number in range(clients.PICTURES):
            (root / f"{number}.jpg").write_bytes(os.urandom(16_000))
        yield root


@contextmanager
def container(image, limits, root):
    """Roo as another user than root, on a new volume. Yields its address."""
    options = [f"--name={NAME}", f"--network={NAME}", "--user=1000:1000", f"--volume={root}:/site:ro", *limits]
    listeners = ["--http=:8080", f"--https=:{clients.HTTPS_PORT}", "--http3"]
    settings = ["--acme-directory=internal", "--file-roots=/site", f"--token={TOKEN}"]
    try:
        docker("run", "--detach", *options, image, "run", *listeners, *settings)
        yield inspect("{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}")
    except Exception:
        print(docker("logs", "--tail=20", NAME), inspect("killed for memory: {{.State.OOMKilled}}"), sep="\n")
        raise
    finally:
        docker("rm", "--force", "--volumes", NAME)


def add_routes(address, upstream):
    node = Node(f"{address}:6299", f"{address}:8080", TOKEN)
    until("Roo is ready", node.is_ready)
    assert node.get("/roo/v1/sites")["bytes_max"] == int(inspect("{{.HostConfig.Memory}}")) // 8

    node.route("app.localhost:https", {"to": upstream, "compress": True})
    node.route("cache.localhost:https", {"to": upstream, "compress": True, "cache": True})
    node.route("files.localhost:https", {"to": "file:/site"})


class Clients:
    """Runs all of LOADS, and counts the visits by their kind."""

    def __init__(self, address):
        self.address = address
        self.served = Counter()
        self.failed = Counter()
        self.tasks = []
        for load in LOADS:
            for pause in [0] * load.fast + [SLOW_PAUSE] * load.slow:
                self.tasks.append(asyncio.create_task(self.repeat(load.visit, pause)))

    async def repeat(self, visit, pause):
        await asyncio.sleep(random.uniform(0, RAMP_UP))
        while True:
            try:
                await visit(self.address, pause)
                self.served[visit.__name__] += 1
            except (OSError, EOFError, clients.Refused):
                self.failed[visit.__name__] += 1
                await asyncio.sleep(1)

    async def stop(self):
        while running := [task for task in self.tasks if task.cancel()]:
            await asyncio.wait(running, timeout=1)


async def visit_throughout(address, seconds):
    """Raises an error as soon as a new visitor is not served."""
    status = Path("/proc", inspect("{{.State.Pid}}"), "status")
    deadline = time.monotonic() + RAMP_UP + seconds
    slowest = 0.0
    peak_kib = 0

    while (began := time.monotonic()) < deadline:
        await asyncio.wait_for(clients.get(address, "app.localhost", "/", 0), VISITOR_TIMEOUT)
        slowest = max(slowest, time.monotonic() - began)
        peak_kib = max(peak_kib, int(status.read_text().split("RssAnon:")[1].split()[0]))
        await asyncio.sleep(0.2)

    print(f"  slowest new visitor: {slowest:.1f} s; most anonymous memory: {peak_kib >> 10} MiB")


async def run_load(address, gateway, seconds):
    server = await asyncio.start_server(application.serve, gateway, 0, backlog=1024)
    add_routes(address, f"http://{gateway}:{server.sockets[0].getsockname()[1]}")
    for load in LOADS:
        await load.visit(address, 0)

    running = Clients(address)
    try:
        await visit_throughout(address, seconds)
    finally:
        await running.stop()
        server.close()
        print(f"  served: {dict(running.served)}\n  closed or refused: {dict(running.failed)}")

    assert len(running.served) == len(LOADS), "one kind of client was never served"
    assert inspect("{{.State.Running}} {{.State.OOMKilled}}") == "true false"


def main():
    image, seconds = sys.argv[1:]
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))

    with network() as gateway, site() as root:
        for name, limits in MACHINES.items():
            print(name, flush=True)
            with container(image, limits, root) as address:
                asyncio.run(run_load(address, gateway, int(seconds)))
    print(f"{len(MACHINES)} passed, 0 failed")


if __name__ == "__main__":
    main()
