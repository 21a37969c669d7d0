"""`other_pages.py DASHBOARD SIBLING API LOCAL TOKEN`: what Chromium lets pages of other origins do to the API.

SIBLING is a site under the dashboard's parent domain, and LOCAL one on another port of the API's address.
"""

import json
import shutil
import sys

from playwright.sync_api import sync_playwright

FETCH = "([url, options]) => fetch(url, options).then(response => response.status, () => 'blocked')"
SCRIPT = """url => new Promise(done => {
    const script = Object.assign(document.createElement('script'), {src: url});
    script.onload = script.onerror = () => done(window.leaked === true);
    document.body.append(script);
})"""
SOCKET = """url => new Promise(done => {
    Object.assign(new WebSocket(url), {onopen: () => done(true), onerror: () => done(false)});
})"""
MARKUP = "() => { try { document.body.innerHTML = '<b>'; return true } catch { return false } }"


def main(dashboard, sibling, api, local, token):
    with sync_playwright() as playwright:
        arguments = ["--disable-gpu", "--host-resolver-rules=MAP *.example.test 127.0.0.1"]
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=arguments)
        page = browser.new_context(ignore_https_errors=True).new_page()

        def send(method, url, body=None, **options):
            return page.evaluate(FETCH, [url, {"method": method, "body": body, "credentials": "include", **options}])

        csrf = {"X-Roo-CSRF": "1"}
        forged = json.dumps({"success": [{"op": "put", "key": "forged", "text": "1"}]})
        for own, other in [(dashboard, sibling), (api, local)]:
            page.goto(own)
            if own == dashboard:
                assert send("POST", "/roo/v1/session", json.dumps({"token": token}), headers=csrf) == 200
            assert send("PUT", "/roo/v1/kv/script", "window.leaked = true", headers=csrf) == 200
            assert not page.evaluate(MARKUP), "a string became markup"

            page.goto(other)
            send("POST", f"{own}/roo/v1/txn", forged, mode="no-cors")
            send("POST", f"{own}/roo/v1/txn", forged, headers=csrf)
            assert send("GET", f"{own}/roo/v1/kv/script") == "blocked"
            assert not page.evaluate(SCRIPT, f"{own}/roo/v1/kv/script"), f"{other} ran a stored value"
            assert not page.evaluate(SOCKET, f"ws{own.removeprefix('http')}/roo/v1/agent"), f"{other} has a WebSocket"

            page.goto(own)
            assert send("GET", "/roo/v1/kv/forged") == 404, f"{other} wrote a key"


if __name__ == "__main__":
    main(*sys.argv[1:])
