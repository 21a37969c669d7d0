"""Measures page loads and transfers over emulated links, behind Roo, nginx, Caddy and HAProxy. Needs root.

A row is CLIENT/WORK/PROTOCOL/LINK, such as chromium/theme/h2/slow. ROO_BIN names the binary.
"""

import argparse
import fnmatch
import functools
import itertools
import os
import queue
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import proxies
from application import Application
from browsers import BROWSERS
from network import HOST, LINKS, REMOTE, SERVER, Network, build_link, wait_for_port
from pages import PAGES, TRANSFERS, noise
from proxies import Route

Figures = dict[str, float]
Proxy = Callable[[Network, Route], None]

DEFAULT_ROWS = [
    "chromium/theme/*/slow",
    "chromium/blog/h2/slow",
    "chromium/shop/*/slow",
    "firefox/theme/h2/slow",
    "chromium/gallery/h2/mobile",
    "chromium/app/h2/mobile",
    "chromium/beside/h2/mobile",
    "chromium/download/*/far",
    "chromium/upload/*/far",
    "curl/upstream/h2/regional",
]

# A transfer would take this long at the link's full rate.
TRANSFER_SECONDS = 2.5
TIMEOUT_SECONDS = 90


class Row(NamedTuple):
    client: str
    work: str
    protocol: str
    link: str

    def __str__(self) -> str:
        return "/".join(self)

    @property
    def transfer_bytes(self) -> int:
        return int(LINKS[self.link].mbit_per_s * 1e6 / 8 * TRANSFER_SECONDS)


ROWS = [
    *itertools.starmap(Row, itertools.product(BROWSERS, PAGES + TRANSFERS, ("h2", "h3"), LINKS)),
    *(Row("curl", "upstream", "h2", link) for link in LINKS),
]


def measure_visit(network: Network, row: Row, proxy: Proxy, is_verbose: bool) -> Figures:
    """The link is between the browser and the proxy."""
    network.move_to(SERVER)
    application = Application(network)
    proxy(network, Route(application.address, serves_http3=row.protocol == "h3"))
    wait_for_port(SERVER, 443)

    network.move_to(REMOTE)
    BROWSERS[row.client](network, f"https://{HOST}/{row.work}?{row.transfer_bytes}", row.protocol == "h3")
    report = application.reports.get(timeout=TIMEOUT_SECONDS)

    if is_verbose:
        for resource in report["resources"]:
            print("{startTime:6.0f} to {responseEnd:6.0f} ms  {name}".format(**resource), file=sys.stderr)
    if "error" in report:
        raise OSError(f"the page reported: {report['error']}")
    if set(report["protocols"]) - {row.protocol}:
        raise OSError(f"the browser used {report['protocols']}")
    return dict(report["figures"])


def measure_upstream(network: Network, row: Row, proxy: Proxy) -> Figures:
    """The link is between the proxy and an HTTP/2 upstream."""
    network.move_to(REMOTE)
    (network.directory / "large").write_bytes(noise(row.transfer_bytes))
    proxies.start_nginx(network, "upstream", f"listen 8080 http2; root {network.directory};")
    wait_for_port(REMOTE, 8080)

    network.move_to(SERVER)
    proxy(network, Route(f"{REMOTE}:8080", is_h2c=True))
    wait_for_port(SERVER, 443)

    command = ["curl", "--silent", "--fail", "--noproxy", "*", "--max-time", str(TIMEOUT_SECONDS)]
    command += ["--cacert", f"{network.assets}/ca.pem", "--resolve", f"{HOST}:443:{SERVER}"]
    command += ["--output", "/dev/null", "--write-out", "%{speed_download}", f"https://{HOST}/large"]
    return {"Mbit/s": float(subprocess.check_output(command)) * 8 / 1e6}


def measure(assets: Path, row: Row, proxy: Proxy, seed: int, is_verbose: bool) -> Figures:
    """Returns no figures after a failure, which it prints."""
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory,
        Network(assets, Path(directory)) as network,
    ):
        network.connect(LINKS[row.link], seed)
        try:
            if row.work == "upstream":
                return measure_upstream(network, row, proxy)
            return measure_visit(network, row, proxy, is_verbose)
        except (OSError, queue.Empty, subprocess.CalledProcessError) as error:
            log = (network.directory / "log").read_text()[-2000:]
            print(f"{row} failed: {str(error) or 'the page sent no report'}\n{log}", file=sys.stderr)
            return {}


def cell(rounds: list[Figures], figure: str) -> str:
    if not rounds:
        return ""
    if not all(rounds):
        return "failed"

    values = [figures[figure] for figures in rounds]
    spread = f" ({min(values):.3g} to {max(values):.3g})" if len(values) > 1 else ""
    return f"{statistics.median(values):.3g}{spread}"


def run_row(assets: Path, row: Row, contenders: dict[str, Proxy], options: argparse.Namespace) -> bool:
    """Prints the row's lines of the table. Returns whether all measurements succeeded."""
    results: dict[str, list[Figures]] = {name: [] for name in contenders}
    for seed, name in itertools.product(range(options.rounds), contenders):
        if row.protocol == "h2" or name not in proxies.WITHOUT_HTTP3:
            results[name].append(measure(assets, row, contenders[name], seed, options.verbose))

    measurements = list(itertools.chain(*results.values()))
    for figure in next(filter(None, measurements), {}):
        print(f"| {row} | {figure} |", *(f"{cell(rounds, figure)} |" for rounds in results.values()), flush=True)
    return all(measurements)


def select_rows(patterns: list[str]) -> list[Row]:
    rows = []
    for pattern in patterns:
        matches = [row for row in ROWS if fnmatch.fnmatch(str(row), pattern)]
        rows += matches or sys.exit(f"no row matches `{pattern}`: --list '*' prints all rows")
    return rows


def select_proxies(names: list[str], baseline: str | None) -> dict[str, Proxy]:
    known: dict[str, Proxy] = {
        "Roo": functools.partial(proxies.roo, os.path.abspath(os.environ.get("ROO_BIN", "target/release/roo"))),
        "nginx": proxies.nginx,
        "conda-nginx": proxies.conda_nginx,
        "Caddy": proxies.caddy,
        "HAProxy": proxies.haproxy,
    }
    selected = {name: known.get(name) or sys.exit(f"unknown proxy `{name}`: use {', '.join(known)}") for name in names}
    if baseline:
        selected["baseline"] = functools.partial(proxies.roo, os.path.abspath(baseline))
    return selected


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=DEFAULT_ROWS, help="rows to run; * is a wildcard")
    parser.add_argument("--list", action="store_true", help="only print the names of the rows")
    parser.add_argument("--proxies", default="Roo,nginx,conda-nginx,Caddy,HAProxy", help="comma-separated")
    parser.add_argument("--baseline", help="another Roo binary to compare with")
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--verbose", action="store_true", help="print the start and end of each request")
    options = parser.parse_args()

    rows = select_rows(options.rows)
    if options.list:
        print(*rows, sep="\n")
        return

    contenders = select_proxies(options.proxies.split(","), options.baseline)
    print("| row | figure |", *(f"{name} |" for name in contenders))
    print("|---|---|" + "--:|" * len(contenders), flush=True)
    with tempfile.TemporaryDirectory() as directory:
        assets = Path(directory)
        build_link(assets)
        proxies.create_certificate(assets)
        successes = [run_row(assets, row, contenders, options) for row in rows]
    sys.exit(0 if all(successes) else 1)


if __name__ == "__main__":
    main()
