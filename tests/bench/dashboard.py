"""Measures how fast the dashboard loads in Chromium: `make bench-dashboard`, or `dashboard.py ROO_BINARY`."""

import http.client
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from playwright.sync_api import sync_playwright

ROUNDS = 9

# Notes when the first frame with the overview's charts is drawn.
WATCH_CHARTS = """
window.chartsDrawn = new Promise(resolve => new MutationObserver(() => {
  if (document.querySelector(".chart")) requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
}).observe(document, {childList: true, subtree: true}));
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


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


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


def main(binary):
    api = free_address()
    listeners = [f"--{name}=127.0.0.1:0" for name in ("http", "https", "raft")]
    command = [Path(binary).resolve(), "dev", "--acme-directory=internal", f"--api={api}", *listeners]
    with tempfile.TemporaryDirectory() as directory, sync_playwright() as playwright:
        node = subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            wait_until_ready(api)
            browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
            report([load(browser, api) for _ in range(ROUNDS)])
        finally:
            node.kill()
            node.wait()


main(sys.argv[1])
