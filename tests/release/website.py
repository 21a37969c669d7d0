"""Checks the links, the search and the label names of the rendered manual: `website.py DIRECTORY`."""

import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Page, sync_playwright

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
    "roo.host": "labels.html?highlight=roo.host#roohost",
    "ignore warning": "ignore-a-warning",
    "uninstall": "how-to/install",
}
# The names of labels that take more than one line.
BROKEN_NAMES = """() => [...document.querySelectorAll("main code")]
    .filter(code => /^roo\\.\\S+$/.test(code.textContent) && code.getClientRects().length > 1)
    .map(code => code.textContent)"""


def broken_links():
    for page in SITE.rglob("*.html"):
        for path, anchor in re.findall(r'<(?:a href|img src)="([^":#]*)(?:#([^"]*))?"', page.read_text()):
            target = page.parent / path if path else page
            if not target.is_file() or (anchor and f'id="{anchor}"' not in target.read_text()):
                yield f"{page}: {path}#{anchor}"


def failed_searches(page: Page) -> Iterator[str]:
    for words, expected in SEARCHES.items():
        page.goto(f"{SITE.as_uri()}/index.html?search={words}")
        page.get_by_text(f"for '{words}'").wait_for()

        links = [link.get_attribute("href") for link in page.locator("#mdbook-searchresults a").all()[:5]]
        if not any(expected in link for link in links):
            yield f"{words}: {links}"


def broken_label_names(page: Page) -> Iterator[str]:
    for path in ["docs/reference/route-document.html", "docs/reference/labels.html"]:
        page.goto(f"{SITE.as_uri()}/{path}")
        for name in page.evaluate(BROKEN_NAMES):
            yield f"{path}: {name} is broken across lines"


with sync_playwright() as playwright:
    page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
    page.set_default_timeout(120_000)
    failures = [*broken_links(), *failed_searches(page), *broken_label_names(page)]
assert not failures, "\n".join(failures)
print("1 passed, 0 failed")
