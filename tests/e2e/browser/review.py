"""Remove and Restore warn as the editor does, and the menu does not understate the problems."""

from harness import NODES, UPSTREAM, button, go, run, send, until
from playwright.sync_api import expect

(NODE,) = NODES
ADMIN = "shop.test:http/admin/"
ANN = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="
PROTECTED = {"to": UPSTREAM, "auth": {"basic": [ANN]}}


def expect_admin(status):
    until(f"/admin/ gets {status}", lambda: send(NODE.http, "GET", "/admin/", None, {"Host": "shop.test"})[0] == status)


def confirm_loss(page, action):
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("would lose basic authentication")
    button(dialog, action).click()
    expect_admin(401)

    dialog.get_by_label(f"{action} with less protection").check()
    button(dialog, action).click()
    expect(dialog).to_have_count(0)
    expect_admin(200)


def restoring_an_open_version_needs_consent(page):
    NODE.route("shop.test:http", UPSTREAM)
    NODE.route(ADMIN, UPSTREAM)
    page.goto(f"{NODE.url}#/routes/shop.test:http%2Fadmin%2F")
    expect(page.get_by_text("v1", exact=True)).to_be_visible()
    NODE.route(ADMIN, PROTECTED)
    expect_admin(401)
    page.reload()

    button(page, "Restore version 1").click()
    confirm_loss(page, "Restore")


def restoring_a_password_needs_none(page):
    page.reload()
    button(page, "Restore version 2").click()
    button(page.get_by_role("dialog"), "Restore").click()
    expect_admin(401)


def a_new_password_or_user_needs_no_consent(_page):
    for users in (["ann:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M="], [ANN, ANN.replace("ann", "bob")]):
        result = NODE.call("POST", f"/roo/v1/validate/{ADMIN}", {"to": UPSTREAM, "auth": {"basic": users}})
        assert not result["weakens"], result


def removing_a_protected_path_needs_consent(page):
    page.reload()
    button(page, "Remove").click()
    confirm_loss(page, "Remove")


def removing_the_policy_of_a_host_needs_consent(page):
    NODE.call("PUT", "/roo/v1/policies/login", {"hosts": ["shop.test"], "auth": {"basic": [ANN]}})
    expect_admin(401)
    go(page, "/policies/login")
    button(page, "Remove").click()
    confirm_loss(page, "Remove")


def the_badge_shows_that_problems_are_omitted(page):
    for number in range(21):
        NODE.route(f"r{number}.test:http", "http://nobody.service.roo")
    page.reload()
    expect(page.locator("nav a", has_text="Routes").locator(".badge")).to_have_text("20+")


run(
    restoring_an_open_version_needs_consent,
    restoring_a_password_needs_none,
    a_new_password_or_user_needs_no_consent,
    removing_a_protected_path_needs_consent,
    removing_the_policy_of_a_host_needs_consent,
    the_badge_shows_that_problems_are_omitted,
)
