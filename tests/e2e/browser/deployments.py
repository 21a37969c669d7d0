"""The service `shop` was deployed, failed a quarter of its requests, and was rolled back."""

from harness import HOSTILE, NODES, card, expect_text_only, row, run, screenshot
from playwright.sync_api import expect

(NODE,) = NODES
IMAGE = f"registry.test/team/shop:{HOSTILE}"


def expect_marks(page):
    for kind in "deployment", "rollback":
        expect(card(page, "Errors").locator(f".marker.{kind}")).to_have_count(1)
    expect(page.locator(".marks")).to_contain_text("DeploymentRollback")


def the_overview_lists_both_changes(page):
    page.goto(NODE.url)
    changes = card(page, "Recent changes").locator("li")
    expect_text_only(page, changes.nth(0), f"Rolled back from {IMAGE} to shop:1")
    expect_text_only(page, changes.nth(1), f"Deployed {IMAGE}, replacing shop:1")
    expect_marks(page)
    screenshot(page, "deployments-overview")


def the_route_compares_its_traffic(page):
    card(page, "Recent changes").get_by_role("link", name="shop", exact=True).first.click()
    last = card(page, "Last deployment")
    expect(row(last, "Requests").locator("td")).to_have_text(["Requests", "20", "20"])
    expect(row(last, "5xx").locator("td")).to_have_text(["5xx", "25%", "0%"])
    expect_marks(page)
    screenshot(page, "deployments-route")

    page.set_viewport_size({"width": 390, "height": 900})
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


run(the_overview_lists_both_changes, the_route_compares_its_traffic)
