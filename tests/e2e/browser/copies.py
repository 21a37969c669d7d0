"""A protected site is repaired, gets a second name, and is renamed."""

from harness import NODES, UPSTREAM, button, go, run, screenshot, send, until
from playwright.sync_api import expect

(NODE,) = NODES
PROTECTED = {"to": UPSTREAM, "auth": {"basic": ["ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="]}}


def visit_as_ann(host):
    return send(NODE.http, "GET", "/", None, {"Host": host, "Authorization": "Basic YW5uOnBhc3N3b3Jk"})[0]


def the_headline_follows_a_repair(page):
    NODE.route("shop.test:http", UPSTREAM.replace("http:", "https:"))
    until("the broken route is served", lambda: NODE.visit("shop.test") >= 500)
    until("the failure is counted", lambda: NODE.get("/roo/v1/traffic")["recent"]["errors"])
    NODE.route("shop.test:http", PROTECTED)
    until("the repaired route is served", lambda: visit_as_ann("shop.test") == 200)
    until("no problem is left", lambda: not NODE.get("/roo/v1/attention")["findings"])

    page.goto(NODE.url, wait_until="networkidle")
    headline = page.get_by_role("heading", level=1)
    expect(headline).not_to_have_text("Checking…")
    assert headline.inner_text() == "Everything is healthy"


def an_open_second_name_gets_a_warning(page):
    page.keyboard.press("n")
    page.get_by_label("Host and path").fill("www.test:http")
    page.get_by_label("Destinations").fill(UPSTREAM)
    button(page.get_by_role("dialog"), "Add route").click()
    expect(page.get_by_role("dialog")).to_contain_text("same destination as the protected shop.test:http")
    button(page, "Back").click()


def escape_asks_before_it_discards_edits(page):
    for _ in range(3):
        page.keyboard.press("Escape")
    expect(button(page, "Keep editing")).to_be_focused()
    screenshot(page, "discard")
    page.keyboard.press("Enter")
    expect(page.get_by_label("Host and path")).to_have_value("www.test:http")
    page.keyboard.press("Escape")
    expect(button(page, "Discard")).to_be_visible()
    page.get_by_label("Host and path").fill("other.test:http")
    expect(button(page, "Discard")).to_have_count(0)
    page.keyboard.press("Escape")
    button(page, "Discard").click()
    expect(page.get_by_role("dialog")).to_have_count(0)

    go(page, "/routes/shop.test:http")
    button(page, "Edit").click()
    expect(page.get_by_label("Destinations")).to_have_value(UPSTREAM)
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)


def copy_and_rename_keep_the_password(page):
    dialog = page.get_by_role("dialog")
    for action, host in ("Copy", "www.test"), ("Rename", "store.test"):
        button(page, action).click()
        page.get_by_label("New host and path").fill(host)
        button(dialog, "Review changes").click()
        expect(dialog).to_contain_text(f"{host}:http")
        screenshot(page, action.lower())
        button(dialog, action).click()
        expect(page.get_by_role("heading", level=1)).to_contain_text(host)
        assert (NODE.visit(host), visit_as_ann(host)) == (401, 200)

    assert [route["rule"] for route in NODE.get("/roo/v1/routes")] == ["shop.test:http", "store.test:http"]


run(
    the_headline_follows_a_repair,
    an_open_second_name_gets_a_warning,
    escape_asks_before_it_discards_edits,
    copy_and_rename_keep_the_password,
)
