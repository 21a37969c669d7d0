"""What the browser tests share: the nodes that the Rust test has started, and a page that tolerates no errors."""

import http.client
import json
import os
import re
import shutil
import signal
import sys
import time
from pathlib import Path
from urllib.parse import quote, urlsplit

from playwright.sync_api import expect, sync_playwright

PATIENCE_MS = 120_000
SETUP = json.loads(sys.argv[1])
UPSTREAM = SETUP["upstream"]
HOSTILE = SETUP["hostile"]


class Node:
    def __init__(self, description):
        self.api, self.http, self.https, self.raft = (description[name] for name in ("api", "http", "https", "raft"))
        self.token, self.pid = description["token"], description["pid"]
        self.url = f"http://{self.api}/"

    def call(self, method, path, body=None):
        """The API's response to a call that must succeed."""
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        status, text = send(self.api, method, path, json.dumps(body) if isinstance(body, dict) else body, headers)
        assert status < 300, f"{method} {path}: {status} {text}"
        return json.loads(text) if text.startswith(("{", "[")) else text

    def put(self, key, value):
        return self.call("PUT", f"/roo/v1/kv/{quote(key, safe='')}", value)

    def route(self, rule, document):
        return self.put(f"com.roo.host:{rule}", document)

    def visit(self, host):
        """The status of a request through the proxy."""
        return send(self.http, "GET", "/", None, {"Host": host})[0]

    def kill(self):
        os.kill(self.pid, signal.SIGKILL)


NODES = [Node(description) for description in SETUP["nodes"]]


def send(address, method, path, body, headers):
    connection = http.client.HTTPConnection(address, timeout=PATIENCE_MS / 1000)
    try:
        connection.request(method, path, body.encode() if isinstance(body, str) else body, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def until(what, condition):
    deadline = time.monotonic() + PATIENCE_MS / 1000
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)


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
        page.screenshot(path=Path(directory) / f"{name}-{suffix}.png")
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
