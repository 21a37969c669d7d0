"""Measures how fast the dashboard loads in Chromium, and the size and speed of a full traffic history.

`make bench-dashboard`, or `dashboard.py ROO_BINARY [ROUNDS]`.
"""

import http.client
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from playwright.sync_api import Browser, sync_playwright

sys.path.append(str(Path(__file__).parents[1] / "e2e/browser"))
sys.path.append(str(Path(__file__).parents[1] / "support"))
import traffic_files
from roo_tests import free_port

ROUNDS = int(sys.argv[2]) if len(sys.argv) > 2 else 9
RULES = [f"service-{number:04}.shop.example:http" for number in range(1000)]
# Per route and second: 100 requests over all latency buckets, 4xx, 5xx, and bytes received and sent.
RATES = [5, 10, 15, 20, 15, 10, 8, 6, 4, 2, 1, 1, 1, 1, 1, 3, 1, 100_000, 5_000_000]

# Notes when the first frame with the overview's charts is drawn.
WATCH_CHARTS = """
window.chartsDrawn = new Promise(resolve => new MutationObserver(() => {
  if (document.querySelector(".chart")) requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
}).observe(document, {childList: true, subtree: true}));
"""
# The time from a click on a range to the first frame with its charts.
CHOOSE_RANGE = """
name => new Promise(resolve => {
  const began = performance.now();
  new MutationObserver(() => {
    if (!document.querySelector(".chart header")?.textContent.includes(name)) return;
    requestAnimationFrame(() => setTimeout(() => resolve(performance.now() - began)));
  }).observe(document, {childList: true, characterData: true, subtree: true});
  [...document.querySelectorAll("button")].find(button => button.textContent === name).click();
})
"""
FIRST_PAINT = """
new Promise(resolve => new PerformanceObserver(entries => {
  for (const entry of entries.getEntriesByName("first-contentful-paint")) resolve(entry.startTime);
}).observe({type: "paint", buffered: true}))
"""
FILES = """
[...performance.getEntriesByType("navigation"), ...performance.getEntriesByType("resource")]
  .filter(entry => entry.entryType === "navigation" || entry.name.includes("/roo/ui/"))
  .map(entry => entry.toJSON())
"""


def wait_until_ready(api):
    for _ in range(600):
        try:
            connection = http.client.HTTPConnection(api, timeout=10)
            connection.request("GET", "/readyz")
            if connection.getresponse().status == 200:
                return
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit("the node did not become ready")


def load(browser, api):
    """One load with an empty cache: the two times in milliseconds, and the files."""
    page = browser.new_page()
    page.add_init_script(WATCH_CHARTS)
    # Lets the new renderer process start, as it has in a browser that is open.
    page.goto(f"http://{api}/roo/ping")
    time.sleep(1)
    page.goto(f"http://{api}/")
    result = page.evaluate(FIRST_PAINT), page.evaluate("window.chartsDrawn"), page.evaluate(FILES)
    page.close()
    return result


def report(rounds):
    first_paints, charts, files = zip(*rounds, strict=True)
    for name, times in [("first contentful paint", first_paints), ("overview with its charts", charts)]:
        print(f"{name}: {statistics.median(times):.0f} ms ({min(times):.0f} to {max(times):.0f})")
    files = {file["name"]: file for file in reversed(files[0])}.values()
    size, gzipped = (sum(file[name] for file in files) for name in ("decodedBodySize", "encodedBodySize"))
    print(f"{len(files)} files: {size / 1000:.0f} KB, {gzipped / 1000:.0f} KB with gzip")


def history(browser: Browser, api: str, data_dir: Path) -> None:
    """Generates the files of 30 days, and checks that the node reads all of them."""
    files = {
        step: traffic_files.encode(step, {rule: [rate * step for rate in RATES] for rule in RULES})
        for step in traffic_files.SPANS
    }
    for step, start in traffic_files.intervals():
        traffic_files.write(data_dir, step, start, files[step])
    size = sum(file.stat().st_blocks * 512 for file in (data_dir / "traffic").glob("*-*"))
    print(f"30 days of {len(RULES)} routes at 100 requests/s each: {size / 1e6:.0f} MB")
    page = browser.new_page()
    assert page.request.put(f"http://{api}/roo/v1/kv/com.roo.host:{RULES[0]}", data="http://127.0.0.1:9").ok
    total = page.request.get(f"http://{api}/roo/v1/traffic-history?since=30d").json()["total"]
    assert total["requests"] == len(RULES) * 100 * 30 * traffic_files.DAY, total
    for title, fragment in ("all routes", "overview"), ("one route", f"routes/{RULES[0]}"):
        page.goto("about:blank")
        page.goto(f"http://{api}/#/{fragment}")
        page.wait_for_selector(".chart")
        names = ["24 hours", "7 days", "30 days"]
        rounds = [[page.evaluate(CHOOSE_RANGE, name) for name in names] for _ in range(ROUNDS)]
        for name, times in zip(names, zip(*rounds, strict=True), strict=True):
            print(
                f"charts of {title}, {name}: {statistics.median(times):.0f} ms ({min(times):.0f} to {max(times):.0f})"
            )


def main(binary):
    api = f"127.0.0.1:{free_port()}"
    listeners = [f"--{name}=127.0.0.1:0" for name in ("http", "https", "raft")]
    command = [Path(binary).resolve(), "dev", "--acme-directory=internal", f"--api={api}", *listeners]
    with tempfile.TemporaryDirectory() as directory, sync_playwright() as playwright:
        node = subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            wait_until_ready(api)
            browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
            report([load(browser, api) for _ in range(ROUNDS)])
            history(browser, api, Path(directory) / "roo-data")
        finally:
            node.kill()
            node.wait()


main(sys.argv[1])
