"""What the browser tests share: the nodes that the Rust test has started, and a page that tolerates no errors."""

import json
import os
import re
import shutil
import signal
import sys
from pathlib import Path
from urllib.parse import urlsplit

from playwright.sync_api import expect, sync_playwright

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
import roo_tests

send, until = roo_tests.send, roo_tests.until
PATIENCE_MS = 1000 * roo_tests.PATIENCE
SETUP = json.loads(sys.argv[1])
UPSTREAM = SETUP["upstream"]
HOSTILE = SETUP["hostile"]
NODES = [roo_tests.Node(**description) for description in SETUP["nodes"]]


def kill(node):
    os.kill(node.pid, signal.SIGKILL)


def go(page, fragment):
    """Returns when the new page is drawn, so that no later check matches the previous one."""
    script = """fragment => new Promise(resolve => {
        const before = location.hash;
        addEventListener("hashchange", () => resolve(), { once: true });
        location.hash = fragment;
        if (location.hash === before) resolve();
    })"""
    page.evaluate(script, fragment)


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def card(page, title):
    return page.get_by_role("region", name=title, exact=True)


def row(scope, text):
    return scope.locator("tbody tr").filter(has_text=text)


def expect_text_only(page, scope, text=HOSTILE):
    """The markup in `text` is displayed, and none of its elements exists."""
    expect(scope).to_contain_text(text)
    assert page.locator("body script, img:not([src$='logo.svg'])").count() == 0


def screenshot(page, name):
    """With ROO_SCREENSHOTS, saves the page to that directory: wide and light, and on a phone in the dark theme."""
    if not (directory := os.environ.get("ROO_SCREENSHOTS")):
        return
    size = page.viewport_size
    for suffix, width, scheme in ("phone", 390, "dark"), ("wide", 1280, "light"):
        page.set_viewport_size({"width": width, "height": 900})
        page.emulate_media(color_scheme=scheme)
        page.screenshot(path=Path(directory) / f"{name}-{suffix}.png", full_page=True)
    page.set_viewport_size(size)


def serve_source_files(page):
    """With ROO_DASHBOARD_SOURCE, serves the dashboard's files from the source tree, so that a change needs no build."""
    if not os.environ.get("ROO_DASHBOARD_SOURCE"):
        return
    assets = Path(__file__).parents[3] / "roo/src/features/dashboard/assets"

    def serve(route):
        route.fulfill(path=assets / urlsplit(route.request.url).path.removeprefix("/roo/ui/"))

    page.route("**/roo/ui/**", serve)


def run(*steps, is_strict=True):
    """Runs the steps in order on one page. An exception, an alert, a CSP violation or a foreign request fails a step.

    Without `is_strict`, the pages of other programs may log errors and make requests.
    """
    expect.set_options(timeout=PATIENCE_MS)
    faults = []

    def on_console(message):
        # Chromium logs every API error, and the steps provoke some.
        is_api_error = "Failed to load resource" in message.text and "/roo/ui/" not in message.location["url"]
        if message.type == "error" and not is_api_error:
            faults.append(f"{message.text} at {message.location['url']}")

    def on_request(request):
        if not re.match(r"https?://(127\.0\.0\.\d+|dashboard\.localhost):\d+/", request.url):
            faults.append(f"a request to {request.url}")

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])
        page = browser.new_page(ignore_https_errors=True, color_scheme="light")
        page.set_default_timeout(PATIENCE_MS)
        serve_source_files(page)
        if is_strict:
            page.on("console", on_console)
            page.on("request", on_request)
        page.on("pageerror", lambda error: faults.append(error.stack))
        page.on("dialog", lambda dialog: (faults.append(f"an alert: {dialog.message}"), dialog.dismiss()))
        for step in steps:
            print(step.__name__, flush=True)
            try:
                step(page)
                assert not faults
            except BaseException:
                print(f"faults: {faults}\n{page.url} shows:\n{page.locator('body').inner_text()[:2000]}", flush=True)
                raise
        browser.close()
