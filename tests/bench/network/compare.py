"""Sends the same ordinary traffic through two Roo binaries, and names each row in which the new one is worse.

Build both with the same profile. Needs root. A row is NODE/DISTANCE/WORK, such as paused/near/api-calls.
The node `idle` has no other traffic. The node `paused` has 512 MB of memory and 20 paused downloads.
"""

import argparse
import asyncio
import contextlib
import fnmatch
import math
import os
import shlex
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import proxies
import verdict
import visits
from application import Application
from network import REMOTE, SERVER, Link, Network, build_link, wait_for_port
from visits import MB

LINK = Link(rtt_ms=100, mbit_per_s=80, queue_ms=100)
PAUSED_DOWNLOADS = 20
# The kernel has grown a download's buffers after so many bytes.
BYTES_BEFORE_PAUSE = 30 * MB

VISITS: dict[str, Callable[[Network], float]] = {
    "near/page": visits.page,
    "near/api-calls": visits.api_calls,
    "near/upload-h1": partial(visits.upload, protocol="http1.1", size=50 * MB, wait_seconds=0),
    "near/upload-h2": partial(visits.upload, protocol="http2", size=50 * MB, wait_seconds=0),
    "near/download": partial(visits.download, path="/video", size=50 * MB),
    "near/call-beside-upload-h3": lambda _: asyncio.run(visits.call_beside_http3_upload()),
    "far-client/page": visits.page,
    "far-client/api-calls": visits.api_calls,
    "far-client/upload-h1": partial(visits.upload, protocol="http1.1", size=10 * MB, wait_seconds=1),
    "far-client/upload-h2": partial(visits.upload, protocol="http2", size=10 * MB, wait_seconds=1),
    "far-client/download": partial(visits.curl, path=f"/bytes/{10 * MB}"),
    "far-upstream/download": partial(visits.download, path="/far/video", size=10 * MB),
    "far-upstream/download-after-pause": partial(visits.download_after_pause, path="/far/video", size=20 * MB),
}


def write_launcher(network: Network, binary: str, is_small: bool) -> str:
    """A script that runs Roo with a stock kernel's `rmem_max`. A small node reads its memory from a file of its own."""
    command = ["env", f"LD_PRELOAD={network.assets}/rmem_max.so", "ROO_BODY_TIMEOUT=30m", binary]
    if is_small:
        meminfo = network.write("meminfo", f"MemTotal: {512 * 1024} kB\n")
        command = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/meminfo && exec "$@"', meminfo, *command]

    launcher = network.write("launch", f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    os.chmod(launcher, 0o755)
    return launcher


@contextlib.contextmanager
def start_node(assets: Path, binary: str, node: str) -> Iterator[Network]:
    with Network(assets, Path(tempfile.mkdtemp(dir=assets))) as network:
        network.connect(LINK, seed=0)
        network.move_to(REMOTE)
        distant = Application(network, REMOTE)

        network.move_to(SERVER)
        # As on Ethernet, and as most distributions set it.
        subprocess.run(["ip", "link", "set", "lo", "mtu", "1500"], check=True)
        Path("/proc/sys/net/ipv4/tcp_rmem").write_text("4096 131072 6291456")
        route = proxies.Route(Application(network).address, serves_http3=True, distant_upstream=distant.address)
        proxies.roo(write_launcher(network, binary, is_small=node == "paused"), network, route)
        wait_for_port(SERVER, 443)

        for _ in range(PAUSED_DOWNLOADS if node == "paused" else 0):
            download = network.enter_context(visits.open_download(network, "/video"))
            visits.read(download, BYTES_BEFORE_PAUSE)
        yield network


def measure(network: Network, visit: str) -> float:
    """Returns infinity after a failure, which it prints."""
    network.move_to(REMOTE if visit.startswith("far-client/") else SERVER)
    try:
        return VISITS[visit](network)
    except (OSError, subprocess.CalledProcessError) as error:
        print(f"{visit} failed: {error}", file=sys.stderr)
        return math.inf


def cell(seconds: list[float]) -> str:
    if math.inf in seconds:
        return "failed"
    return f"{statistics.median(seconds):.2f} ({min(seconds):.2f} to {max(seconds):.2f})"


def compare_row(node: str, visit: str, old_node: Network, new_node: Network) -> bool:
    """Prints the row. Returns whether the new binary is worse, or has failed."""
    old: list[float] = []
    new: list[float] = []
    while verdict.needs_another_round(old, new):
        old.append(measure(old_node, visit))
        new.append(measure(new_node, visit))

    is_worse = verdict.is_worse(old, new) or math.inf in new
    print(f"| {node}/{visit} | {cell(old)} | {cell(new)} | {'worse' if is_worse else ''} |", flush=True)
    return is_worse


def compare_node(assets: Path, node: str, options: argparse.Namespace) -> list[str]:
    """Returns the rows that are worse."""
    selected = select_visits(node, options.rows)
    if not selected:
        return []
    with start_node(assets, options.old, node) as old, start_node(assets, options.new, node) as new:
        return [f"{node}/{visit}" for visit in selected if compare_row(node, visit, old, new)]


def select_visits(node: str, pattern: str) -> list[str]:
    return [visit for visit in VISITS if fnmatch.fnmatch(f"{node}/{visit}", pattern)]


def executable(path: str) -> str:
    if not os.path.isfile(path) or not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"`{path}` is no executable file: give the path of a Roo binary")
    return os.path.abspath(path)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=executable)
    parser.add_argument("new", type=executable)
    parser.add_argument("rows", nargs="?", default="*", help="the rows to run; * is a wildcard")
    options = parser.parse_args()
    if not select_visits("idle", options.rows) + select_visits("paused", options.rows):
        parser.error(f"no row matches `{options.rows}`: write idle/ or paused/, and one of {', '.join(VISITS)}")

    print("| row | old, seconds | new, seconds | |\n|---|--:|--:|---|", flush=True)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        assets = Path(directory)
        build_link(assets)
        source = Path(__file__).with_name("rmem_max.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", assets / "rmem_max.so", source], check=True)
        proxies.create_certificate(assets)
        worse = compare_node(assets, "idle", options) + compare_node(assets, "paused", options)

    if worse:
        sys.exit(f"worse beyond the noise: {', '.join(worse)}")
    print("no row is worse beyond the noise")


if __name__ == "__main__":
    main()
