"""Checks the links and the search of the rendered manual: `website.py DIRECTORY`."""

import re
import shutil
import sys
from pathlib import Path

from playwright.sync_api import sync_playwright

SITE = Path(sys.argv[1]).resolve()
# A search, and a page that must be among its first five results.
SEARCHES = {
    "wildcard certificate": "automatic-https",
    "basic auth": "how-to/authentication",
    "websocket": "grpc-websockets",
    "502": "troubleshooting",
    "restore backup": "how-to/backup",
    "rate limit": "rate-limits",
    "wordpress": "recipes",
    "add node": "manage-nodes",
    "ROO_ACME_STAGING": "automatic-https",
    "ERR_TOO_MANY_REDIRECTS": "troubleshooting",
}


def broken_links():
    for page in SITE.rglob("*.html"):
        for path, anchor in re.findall(r'<(?:a href|img src)="([^":#]*)(?:#([^"]*))?"', page.read_text()):
            target = page.parent / path if path else page
            if not target.is_file() or (anchor and f'id="{anchor}"' not in target.read_text()):
                yield f"{page}: {path}#{anchor}"


def failed_searches():
    with sync_playwright() as playwright:
        page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
        page.set_default_timeout(120_000)
        for words, expected in SEARCHES.items():
            page.goto(f"{SITE.as_uri()}/index.html?search={words}")
            page.get_by_text(f"for '{words}'").wait_for()

            links = [link.get_attribute("href") for link in page.locator("#mdbook-searchresults a").all()[:5]]
            if not any(expected in link for link in links):
                yield f"{words}: {links}"


failures = [*broken_links(), *failed_searches()]
assert not failures, "\n".join(failures)
print("1 passed, 0 failed")
