"""How many slow visitors a proxy serves at once in a small container: `crowds.py IMAGE [ROW...] [--proxies A,B]`.

Each row tries larger and larger crowds. A crowd is served if nobody is cut or refused, and everybody receives data.
Needs a local Docker daemon.
"""

import argparse
import asyncio
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "small"))
import application
import containers
import phones

HOST = "app.localhost"
PORT = 8443
TOOLS = Path.home() / ".cache/roo/tools"
ARRIVALS_PER_SECOND = 100
# After the last visitor has arrived, downloads are watched for this long, and each must move in the second half.
WATCH_SECONDS = 20
PAGE_TIMEOUT = 120
# Small socket queues, for all proxies.
SYSCTLS = ["--sysctl=net.ipv4.tcp_notsent_lowat=16384", "--sysctl=net.ipv4.tcp_rmem=4096 8192 8192"]
# A limit for the heap of a Go program. Roo gets no settings.
PEER_TUNING = ["--env=GOMEMLIMIT=90MiB"]


@dataclass(frozen=True)
class Row:
    megabytes: int
    path: str
    responses: int
    rate: int
    crowds: tuple[int, ...]


ROWS = {
    "downloads-128": Row(128, "/download", 1, 20_000, (150, 300, 450, 600, 800)),
    "downloads-512": Row(512, "/download", 1, 20_000, (1_000, 2_000, 3_000)),
    "pages-128": Row(128, "/image", 30, 200_000, (20, 50, 100, 200, 300)),
}


def peer(name: str, image: str, directory: Path) -> list[str]:
    """Runs a program of the host in Roo's image."""
    program = shutil.which(name, path=f"{TOOLS}/{name}-release/bin:{TOOLS}/{name}/bin:{os.environ['PATH']}:/usr/sbin")
    if not program:
        sys.exit(f"{name} is missing: run misc/install.sh bench")
    volumes = [f"--volume={path}:{path}:ro" for path in ("/usr", TOOLS, directory)]
    return [*volumes, *PEER_TUNING, "--no-healthcheck", "--env=HOME=/data", f"--entrypoint={program}", image]


def roo(image: str, upstream: str, directory: Path) -> list[str]:
    (directory / "routes.yaml").write_text(f"routes:\n  {HOST}:https:\n    to: http://{upstream}\n")
    flags = [f"--https=:{PORT}", "--acme-directory=internal", f"--apply={directory}/routes.yaml"]
    return [f"--volume={directory}:{directory}:ro", image, "run", *flags]


def nginx(image: str, upstream: str, directory: Path) -> list[str]:
    request = (
        f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN={HOST} -keyout key -out pem"
    )
    subprocess.run(request.split(), cwd=directory, check=True, capture_output=True)
    paths = " ".join(f"{kind}_temp_path /data/{kind};" for kind in ("client_body", "proxy", "fastcgi", "scgi", "uwsgi"))
    (directory / "nginx.conf").write_text(f"""
        user root root; daemon off; master_process off; pid /data/pid; events {{ worker_connections 20000; }}
        http {{
            access_log off; {paths}
            server {{
                listen {PORT} ssl http2; ssl_certificate {directory}/pem; ssl_certificate_key {directory}/key;
                location / {{ proxy_buffering off; proxy_pass http://{upstream}; }}
            }}
        }}""")
    return [*peer("nginx", image, directory), "-e", "stderr", "-c", f"{directory}/nginx.conf"]


def caddy(image: str, upstream: str, directory: Path) -> list[str]:
    site = f"https://{HOST}:{PORT} {{\n tls internal\n reverse_proxy {upstream}\n}}\n"
    (directory / "Caddyfile").write_text("{\n admin off\n skip_install_trust\n}\n" + site)
    return [*peer("caddy", image, directory), "run", f"--config={directory}/Caddyfile"]


PROXIES = {"Roo": roo, "nginx": nginx, "Caddy": caddy}


class Crowd:
    def __init__(self, row: Row, address: str) -> None:
        self.row = row
        self.address = (address, PORT)
        self.visits: list[asyncio.Task[None]] = []
        self.moved_at: dict[int, float] = {}

    async def until_served(self) -> None:
        for _ in range(300):
            with suppress(OSError, phones.Cut, phones.Refused):
                return await phones.visit(self.address, HOST, "/", 1, 1e9)
            await asyncio.sleep(0.2)
        raise TimeoutError("the proxy does not serve the site")

    async def visit(self, number: int) -> None:
        def note_data() -> None:
            self.moved_at[number] = time.monotonic()

        await asyncio.sleep(number / ARRIVALS_PER_SECOND)
        await phones.visit(self.address, HOST, self.row.path, self.row.responses, self.row.rate, note_data)

    def failures(self) -> Counter[str]:
        return Counter(type(visit.exception()).__name__ for visit in self.visits if visit.done() and visit.exception())

    async def run(self, visitors: int, pid: str) -> tuple[Counter[str], int]:
        """Returns the visitors that were not served, by the reason, and the peak of the proxy's memory."""
        is_page = self.row.responses > 1
        self.visits = [asyncio.create_task(self.visit(number)) for number in range(visitors)]
        end = time.monotonic() + visitors / ARRIVALS_PER_SECOND + (PAGE_TIMEOUT if is_page else WATCH_SECONDS)

        peak = 0
        while time.monotonic() < end and not self.failures() and not all(visit.done() for visit in self.visits):
            with suppress(OSError):
                peak = max(peak, containers.memory_bytes(pid))
            await asyncio.sleep(1)

        since = time.monotonic() - WATCH_SECONDS / 2
        running = [number for number, visit in enumerate(self.visits) if not visit.done()]
        failures = self.failures() or Counter("Waiting" for n in running if is_page or self.moved_at.get(n, 0) < since)
        for visit in self.visits:
            visit.cancel()
        await asyncio.wait(self.visits)
        return failures, peak


async def measure(image: str, name: str, row: Row, gateway: str) -> str:
    server = await asyncio.start_server(application.serve, gateway, 0, backlog=4096)
    upstream = f"{gateway}:{server.sockets[0].getsockname()[1]}"
    limits = [f"--memory={row.megabytes}m", f"--memory-swap={row.megabytes}m", "--ulimit=nofile=20000"]

    result = f"under {row.crowds[0]}"
    for visitors in row.crowds:
        with (
            tempfile.TemporaryDirectory() as directory,
            containers.container(*limits, *SYSCTLS, *PROXIES[name](image, upstream, Path(directory))) as address,
        ):
            crowd = Crowd(row, address)
            await crowd.until_served()
            failures, peak = await crowd.run(visitors, containers.inspect("{{.State.Pid}}"))

        print(
            f"{name}, {visitors} visitors: {dict(failures) or 'served'}, {peak >> 20} MiB", file=sys.stderr, flush=True
        )
        if failures:
            break
        result = f"{visitors:,} ({peak >> 20})"
    server.close()
    return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("image")
    parser.add_argument("rows", nargs="*", default=list(ROWS), help=", ".join(ROWS))
    parser.add_argument("--proxies", default=",".join(PROXIES))
    options = parser.parse_args()
    names = options.proxies.split(",")
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))

    print("| visitors served (MiB of heap and sockets) |", " | ".join(names), "|")
    with containers.network() as gateway:
        for row in options.rows:
            results = [asyncio.run(measure(options.image, name, ROWS[row], gateway)) for name in names]
            print(f"| {row} |", " | ".join(results), "|", flush=True)


if __name__ == "__main__":
    main()
