"""The page "Settings"."""

from harness import HOSTILE, NODES, button, card, expect_text_only, go, run, screenshot, send, until
from playwright.sync_api import expect

(NODE,) = NODES
HOOK = "http://127.0.0.1:9/a-secret-topic"


def find(page, name):
    page.get_by_label("Find a setting").fill(name)
    return page.get_by_label(name, exact=True)


def apply(page):
    button(page, "Review changes").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).not_to_contain_text(HOOK)
    button(dialog, "Apply").click()


def stored():
    return {row["name"]: row["stored"] for row in NODE.get("/roo/v1/settings")["settings"] if row["stored"]}


def every_row_of_the_table_has_a_field(page):
    page.goto(f"{NODE.url}#/settings")
    rows = [row for row in NODE.get("/roo/v1/settings")["settings"] if not row["providers"]]
    screenshot(page, "settings")
    for heading in dict.fromkeys(row["heading"] for row in rows):
        button(page, heading).click()
    expect(page.locator("main .field")).to_have_count(len(rows))
    expect(page.locator("main .field :is(input, select)")).to_have_count(sum(row["storable"] for row in rows))
    expect(page.locator("main")).to_contain_text("45s from ROO_RESPONSE_TIMEOUT, which wins")

    page.get_by_label("acme-dns", exact=True).fill("cloudflare")
    expect(page.get_by_label("CF_DNS_API_TOKEN", exact=True)).to_be_visible()
    page.set_viewport_size({"width": 390, "height": 900})
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    page.set_viewport_size({"width": 1280, "height": 900})
    button(page, "Discard").click()


def a_lost_setting_is_shown(page):
    expect(card(page, "Needs attention")).to_contain_text("roo config set dashboard-host=roo.localhost")


def an_invalid_value_is_refused(page):
    find(page, "header-bytes").fill(HOSTILE)
    apply(page)
    expect_text_only(page, page.get_by_role("dialog").get_by_role("alert"), "<img/src=x")
    button(page, "Cancel").click()
    assert stored() == {}


def a_change_is_applied_and_its_secret_is_not_shown(page):
    find(page, "header-bytes").fill("1024")
    find(page, "acme-wildcards").select_option("false")
    find(page, "notify").fill(HOOK)
    screenshot(page, "settings-edited")
    apply(page)
    expect(page.locator(".toast")).to_contain_text("The settings are applied")
    assert stored() == {"header-bytes": "1024", "acme-wildcards": "false", "notify": "<redacted>"}
    large = {"Host": "a.test", "X-Large": "x" * 2000}
    assert send(NODE.http, "GET", "/", None, large)[0] == 431
    expect(page.locator("main")).to_contain_text("Stored, and never shown")


def a_secret_is_removed_and_the_overview_links_here(page):
    button(page, "Replace or remove notify").click()
    apply(page)
    until("the webhook is removed", lambda: "notify" not in stored())
    expect(button(page, "Review changes")).to_have_count(0)

    go(page, "#/")
    card(page, "Recent changes").get_by_role("link", name="Settings").first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Settings")


run(
    every_row_of_the_table_has_a_field,
    a_lost_setting_is_shown,
    an_invalid_value_is_refused,
    a_change_is_applied_and_its_secret_is_not_shown,
    a_secret_is_removed_and_the_overview_links_here,
)
