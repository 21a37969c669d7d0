"""An operator's work on a cluster of three nodes with a secret. Each step starts where the one before ended."""

import re

from harness import HOSTILE, NODES, UPSTREAM, button, card, expect_text_only, go, kill, row, run, send, until
from playwright.sync_api import expect

FIRST, SECOND, THIRD = NODES
SHOP = "shop.test:http"


def log_in(page, token):
    page.get_by_label("Token").fill(token)
    page.keyboard.press("Enter")


def document(rule):
    return FIRST.call("GET", f"/roo/v1/routes/{rule}")["route"]


def the_api_port_is_read_only_without_a_login(page):
    page.goto(f"{FIRST.url}#/routes")
    expect(page.get_by_text("No routes yet")).to_be_visible()
    expect(button(page, "Log in")).to_be_visible()
    expect(button(page, "Add route")).to_have_count(0)


def the_dashboard_host_needs_a_login(page):
    until("the dashboard has its certificate", lambda: "ready" in str(FIRST.call("GET", "/roo/v1/certs")))
    page.goto(f"https://dashboard.localhost:{FIRST.https.split(':')[1]}/")
    log_in(page, "not-the-token")
    expect(page.get_by_role("alert")).to_contain_text("token")
    log_in(page, FIRST.token)
    expect(page.locator("main header").first).to_contain_text("3 of 3 nodes up")
    expect(page.get_by_role("heading", level=1)).to_have_text("Everything is healthy")
    # The dashboard's own requests are not traffic.
    assert FIRST.call("GET", "/roo/v1/traffic")["recent"]["requests"] == 0
    expect(card(page, "Add your first route")).to_contain_text("roo route add shop.example")
    expect(button(card(page, "Add your first route"), "Add route")).to_be_visible()
    expect(card(page, "Requests")).to_have_count(0)
    assert FIRST.token not in page.evaluate("JSON.stringify([document.cookie, localStorage, sessionStorage])")


def a_route_is_added_by_keyboard_and_validated_in_place(page):
    page.keyboard.press("n")
    host, destinations = page.get_by_label("Host and path"), page.get_by_label("Destinations")
    expect(host).to_be_focused()
    page.keyboard.insert_text("shop..test")
    expect(host).to_have_attribute("aria-invalid", "true")
    host.fill(SHOP)
    expect(destinations).to_be_visible()
    page.keyboard.press("Tab")
    page.keyboard.insert_text("ftp://127.0.0.1")
    expect(destinations).to_have_accessible_description(re.compile("ftp://127.0.0.1.* is not valid"))
    destinations.fill(UPSTREAM)
    expect(page.get_by_text(f"{SHOP} is valid")).to_be_visible()
    assert FIRST.call("GET", "/roo/v1/routes?search=shop") == []
    host.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_contain_text("shop.test")
    until("every node serves it", lambda: all(node.visit("shop.test") == 200 for node in NODES))


def traffic_of_all_nodes_arrives(page):
    FIRST.route("broken.test:http", "http://127.0.0.1:1")
    until("the third node has the route", lambda: THIRD.visit("broken.test") != 404)
    expect(card(page, "Requests").locator("strong")).to_have_text(re.compile("[1-9]"))
    expect(card(page, "Latency").locator("strong")).to_have_text(re.compile(r"\d m?s"))
    expect(card(page, "Errors").locator("strong")).to_have_text("0%")
    expect(row(card(page, "Instances"), UPSTREAM.removeprefix("http://"))).to_contain_text("Healthy")
    page.keyboard.type("go")
    # The browser is connected to the first node, and only the third has had this request.
    expect(row(card(page, "Top routes"), "broken.test")).to_contain_text(re.compile(r"(\d+) of \1"))
    expect(card(page, "Errors").locator("strong")).to_have_text(re.compile("[1-9]"))
    expect(card(page, "Recent changes")).to_contain_text("Added by root")
    card(page, "Requests").get_by_role("img").press("ArrowLeft")
    expect(card(page, "Errors").locator("header")).to_contain_text(re.compile(r"\d\d:\d\d:\d\d"))
    FIRST.call("DELETE", "/roo/v1/kv/com.roo.host:broken.test:http")


def the_list_is_searched_by_keyboard_and_updates_live(page):
    page.keyboard.type("gr")
    # The overview has a row for this route too.
    expect(page.get_by_role("searchbox")).to_be_visible()
    expect(row(page, "shop.test")).to_be_visible()
    page.keyboard.type("/shop")
    SECOND.route("shop2.test:http", UPSTREAM)
    expect(row(page, "shop2.test")).to_be_visible()
    expect(page.get_by_role("searchbox")).to_be_focused()
    for key in ("ArrowDown", "j", "k", "Enter"):
        page.keyboard.press(key)
    expect(page).to_have_url(re.compile(f"#/routes/{SHOP}$"))


def an_edit_is_saved_and_rolled_back(page):
    button(page, "Edit").click()
    button(page, "JSON").click()
    settings = page.get_by_label("Document")
    settings.fill('{"compres": true}')
    expect(settings).to_have_accessible_description(re.compile("compres"))
    settings.fill(f'{{"to": "{UPSTREAM}", "rate_limit": "100/m"}}')
    button(page, "Review changes").click()
    button(page, "Save").click()
    expect(card(page, "Policies and settings")).to_contain_text("100/")
    assert "rate_limit" in document(SHOP)
    button(page, "Restore version 1").click()
    expect(page.get_by_role("dialog")).to_contain_text("would lose its rate limit")
    button(page.get_by_role("dialog"), "Restore").click()
    expect(card(page, "History")).to_contain_text("Rolled back by root")
    expect(card(page, "Policies and settings")).to_contain_text("Defaults only")
    assert "rate_limit" not in document(SHOP)


def a_save_overwrites_nobody(page):
    button(page, "Edit").click()
    SECOND.route(SHOP, {"to": UPSTREAM, "compress": True})
    button(page, "Review changes").click()
    button(page, "Save").click()
    expect(page.get_by_role("alert")).to_contain_text("Somebody else has changed this route")
    page.keyboard.press("Escape")
    expect(button(page, "Edit")).to_be_focused()
    page.keyboard.press("n")
    page.get_by_label("Host and path").fill(SHOP)
    page.get_by_label("Destinations").fill("http://127.0.0.1:1")
    button(page, "Add route").click()
    expect(page.get_by_role("alert")).to_contain_text("exists already")
    page.keyboard.press("Escape")
    button(page, "Discard").click()
    expect(card(page, "Policies and settings")).to_contain_text("compress")


def a_route_is_paused_resumed_removed_and_restored(page):
    button(page, "Pause").click()
    button(page.get_by_role("dialog"), "Pause").click()
    until("it is paused", lambda: SECOND.visit("shop.test") == 503)
    button(page, "Resume").click()
    until("it is resumed", lambda: SECOND.visit("shop.test") == 200)
    button(page, "Remove").click()
    button(page.get_by_role("dialog"), "Remove").click()
    button(page, "Undo").wait_for()
    assert FIRST.call("GET", "/roo/v1/routes?search=shop.test") == []
    button(page, "Undo").click()
    until("it is back", lambda: SECOND.visit("shop.test") == 200)


def urls_are_explained(page):
    page.get_by_role("link", name="Explain", exact=True).click()
    for url, answer in [("http://shop.test/cart", "Forwarded as /cart"), ("http://shopp.test/", "Similar routes")]:
        page.get_by_label("URL", exact=True).fill(url)
        page.keyboard.press("Enter")
        expect(page.locator("main")).to_contain_text(answer)


def a_certificate_is_renewed(page):
    FIRST.route("secure.test:https", UPSTREAM)
    go(page, "/certificates")
    expect(row(page, "secure.test")).to_contain_text(re.compile(r"Ready.*in \d+ "))

    def serial():
        return FIRST.call("GET", "/roo/v1/certs/secure.test")["serial"]

    before = serial()
    button(page, "Renew secure.test").click()
    button(page.get_by_role("dialog"), "Renew").click()
    until("it has a new serial", lambda: serial() != before)
    page.get_by_role("link", name="secure.test").click()
    expect(card(page, "Certificate")).to_contain_text(serial())


def a_certificate_says_what_it_waits_for(page):
    why = "waiting for the name to reach this cluster"
    # The internal CA never fails, so the response is replaced.
    shown = FIRST.call("GET", "/roo/v1/certs/secure.test")
    shown.update(failures=1, last_error="refused", next_try=shown["not_after"], note=why, waits={"why": why})
    certificates = re.compile("/roo/v1/certs")
    page.route(certificates, lambda route: route.fulfill(json=[shown] if "?" in route.request.url else shown))
    go(page, "/certificates")
    expect(row(page, "secure.test")).to_contain_text(why)
    page.get_by_role("link", name="secure.test").click()
    expect(page.locator("main")).to_contain_text(why.capitalize())

    limit = "waiting until 2030-01-01T00:00:00Z: the CA has reported a rate limit"
    shown.update(next_try=None, note=limit, accounts=["https://ca.test/account/7"])
    go(page, "/certificates")
    expect(row(page, "secure.test")).to_contain_text(limit)
    page.get_by_role("link", name="secure.test").click()
    expect(page.locator("main")).to_contain_text("https://ca.test/account/7")
    expect(page.locator("main")).not_to_contain_text("the next one")
    page.unroute(certificates)


def hostile_names_stay_text(page):
    main = page.locator("main")
    FIRST.put(f"../{HOSTILE}", HOSTILE)
    FIRST.put("../binary\u202e", b"\xff\x00")
    go(page, "/keys?prefix=..")
    expect(row(page, "../binary\\u202e")).to_contain_text("binary2 B")
    page.get_by_role("searchbox").fill("../<img/")
    expect(page.locator("tbody tr")).to_have_count(1)
    row(page, HOSTILE).click()
    expect_text_only(page, card(page, "Entry").locator("pre"))
    expect_text_only(page, card(page, "Entry").locator("dl"))

    FIRST.call("POST", "/v1/labels", HOSTILE)
    go(page, "/hosts")
    expect_text_only(page, main)

    FIRST.call("PUT", "/roo/v1/services/cart/1", {"address": "127.0.0.1:1", "metadata": {"note": HOSTILE}})
    go(page, "/services")
    row(page, "cart").click()
    expect_text_only(page, card(page, "Instances"))

    FIRST.route("odd.test:http/a%3Cb%3E/", {"to": UPSTREAM, "headers": {"response": {"set": {"X-Note": HOSTILE}}}})
    go(page, "/routes?q=odd")
    row(page, "odd.test").click()
    expect_text_only(page, card(page, "Policies and settings"))
    expect_text_only(page, card(page, "History"))

    # The API accepts no such host, but a link can name one.
    go(page, f"/certificates/{HOSTILE}")
    expect_text_only(page, main.get_by_role("status"))


def pages_fit_a_phone_and_have_a_dark_theme(page):
    page.set_viewport_size({"width": 360, "height": 740})
    for fragment in [
        "overview",
        "routes",
        "routes/odd.test:http/a%253Cb%253E/",
        "certificates",
        "services",
        "hosts",
        "nodes",
        "keys",
    ]:
        go(page, f"/{fragment}")
        expect(page.locator("nav [aria-current]")).to_have_attribute("href", f"#/{fragment.split('/')[0]}")
        expect(page.locator(".loading")).to_have_count(0)
        assert page.evaluate("document.documentElement.scrollWidth") <= 360, fragment
    page.set_viewport_size({"width": 1280, "height": 720})
    body, light, dark = page.locator("body"), re.compile(r"rgb\(2\d\d,"), re.compile(r"rgb\(\d\d,")
    expect(body).to_have_css("background-color", light)
    page.emulate_media(color_scheme="dark")
    expect(body).to_have_css("background-color", dark)
    button(page, "Switch between light and dark").click()
    expect(body).to_have_css("background-color", light)


def a_scoped_token_sees_its_routes_until_it_is_revoked(page):
    grant = {"name": "team", "read": ["com.roo.host:shop"], "write": ["com.roo.host:shop2"]}
    token = FIRST.call("POST", "/roo/v1/tokens", grant)["token"]
    bearer = {"Authorization": f"Bearer {token}"}
    until("the node knows the token", lambda: send(FIRST.api, "GET", "/roo/v1/session", None, bearer)[0] == 200)
    go(page, "/routes")
    # A poll can bring up the login form before the logout reloads the page.
    with page.expect_event("load"):
        button(page, "Log out").click()
    log_in(page, token)
    expect(page.locator("tbody tr")).to_have_count(2)
    row(page, "shop.test").click()
    expect(page.get_by_text("Read-only access")).to_be_visible()
    go(page, "/routes/shop2.test:http")
    button(page, "Edit").click()
    page.get_by_label("Destinations").fill("http://unsaved:80")
    FIRST.call("DELETE", "/roo/v1/tokens/team")
    expect(page.get_by_text("Your session has ended")).to_be_visible()
    log_in(page, FIRST.token)
    expect(page.get_by_label("Destinations")).to_have_value("http://unsaved:80")
    page.keyboard.press("Escape")
    button(page, "Discard").click()


def killed_nodes_are_seen(page):
    go(page, "/nodes")
    expect(row(page, "Leader")).to_have_count(1)
    kill(THIRD)
    expect(row(page, THIRD.raft)).to_contain_text("Unreachable")
    go(page, "/overview")
    expect(card(page, "Needs attention")).to_contain_text(THIRD.raft)
    expect(page.get_by_text("Without the traffic of 1 node")).to_be_visible()
    kill(SECOND)
    expect(page.get_by_role("heading", level=1)).to_have_text("The cluster has no quorum")
    go(page, f"/routes/{SHOP}")
    button(page, "Pause").click()
    button(page.get_by_role("dialog"), "Pause").click()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(re.compile("leader|quorum"))
    page.keyboard.press("Escape")
    for fragment, text in [("/certificates", "secure.test"), ("/keys", "binary"), ("/routes", "shop.test")]:
        go(page, fragment)
        expect(row(page, text)).to_be_visible()
    kill(FIRST)
    expect(page.get_by_role("alert")).to_contain_text("This node does not respond")
    expect(row(page, "shop.test")).to_be_visible()
    # Chromium loads the tab's icon again for each page, which must not need the node.
    for fragment in "/certificates", "/keys", "/routes":
        with page.expect_event("requestfailed"):
            go(page, fragment)
        expect(page).to_have_title(f"{fragment[1:].title()} · Roo")


run(
    the_api_port_is_read_only_without_a_login,
    the_dashboard_host_needs_a_login,
    a_route_is_added_by_keyboard_and_validated_in_place,
    traffic_of_all_nodes_arrives,
    the_list_is_searched_by_keyboard_and_updates_live,
    an_edit_is_saved_and_rolled_back,
    a_save_overwrites_nobody,
    a_route_is_paused_resumed_removed_and_restored,
    urls_are_explained,
    a_certificate_is_renewed,
    a_certificate_says_what_it_waits_for,
    hostile_names_stay_text,
    pages_fit_a_phone_and_have_a_dark_theme,
    a_scoped_token_sees_its_routes_until_it_is_revoked,
    killed_nodes_are_seen,
)
