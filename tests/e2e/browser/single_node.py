"""One node without a secret. It follows a mock Docker daemon, its CA is broken, and profiling is on."""

import re

from harness import NODES, UPSTREAM, button, card, expect_text_only, go, row, run, screenshot, send, until
from playwright.sync_api import expect

(NODE,) = NODES
ASSET_BYTES_MAX = 300_000
ROUTES = 10_000
ROUTES_PER_TRANSACTION = 500
ELEMENTS_MAX = 1_500


def label_problems_are_listed_as_text(page):
    page.goto(NODE.url)
    expect_text_only(page, card(page, "Needs attention"))
    expect(page.get_by_role("heading", level=1)).to_contain_text("attention")


def assets_are_small_compressed_and_revalidated(page):
    assets = page.evaluate("performance.getEntriesByType('resource').map(entry => entry.toJSON())")
    assets = [asset for asset in assets if "/roo/ui/" in asset["name"]]
    size, transferred = (sum(asset[name] for asset in assets) for name in ("decodedBodySize", "encodedBodySize"))
    assert 0 < transferred < size / 2 and size < ASSET_BYTES_MAX, (transferred, size)
    script = f"{NODE.url}roo/ui/app.js"
    plain = page.request.get(script, headers={"Accept-Encoding": "gzip;q=0"})
    assert "content-encoding" not in plain.headers and "import" in plain.text()
    assert page.request.get(script, headers={"If-None-Match": plain.headers["etag"]}).status == 304
    assert page.request.get(script, headers={"If-None-Match": '"older"'}).status == 200


def a_route_from_labels_is_read_only_and_names_its_service(page):
    go(page, "/routes")
    row(page, "shop_web").get_by_role("link").first.click()
    expect(page.get_by_role("status").filter(has_text="read-only")).to_contain_text("shop_web")
    expect(button(page, "Pause")).to_be_visible()
    expect(button(page, "Edit").or_(button(page, "Remove"))).to_have_count(0)
    page.get_by_role("link", name="shop_web", exact=True).click()
    expect(row(page, "shop.test")).to_be_visible()


def a_failing_certificate_shows_its_error(page):
    NODE.route("failing.example:https", UPSTREAM)
    go(page, "/certificates?state=failed")
    expect(row(page, "failing.example")).to_contain_text("Failed")
    error = NODE.call("GET", "/roo/v1/certs/failing.example")["last_error"]
    expect(row(page, "failing.example")).to_contain_text(error[:40])
    go(page, "/routes/failing.example:https")
    expect(card(page, "Certificate").get_by_role("alert")).to_contain_text("failed attempt")


def a_cached_route_shows_its_hit_ratio_and_is_purged(page):
    def hits():
        return sum(route["hits"] for route in NODE.call("GET", "/roo/v1/cache")["routes"])

    def visit():
        return send(NODE.http, "GET", "/", None, {"Host": "cached.test"})[0]

    NODE.call("PUT", "/roo/v1/kv/com.roo.host:cached.test:http", {"to": UPSTREAM, "cache": {"ttl": "1h"}})
    until("the route is served", lambda: visit() == 200)
    assert (visit(), hits()) == (200, 1)
    go(page, "/routes/cached.test:http")
    expect(card(page, "Cache")).to_contain_text("50 %")
    button(card(page, "Cache"), "Purge").click()
    button(page.get_by_role("dialog"), "Purge").click()
    expect(page.get_by_text("Purged cached.test/")).to_be_visible()
    assert (visit(), hits()) == (200, 1)


def an_edit_keeps_the_lease(page):
    lease = NODE.call("POST", "/roo/v1/leases", {"ttl": "1h"})["id"]
    NODE.call("PUT", f"/roo/v1/kv/com.roo.host:leased.test:http?lease={lease}", UPSTREAM)
    go(page, "/routes/leased.test:http")
    button(page, "Edit").click()
    button(page, "Headers and compression").click()
    page.get_by_label("Compress", exact=True).check()
    button(page, "Review changes").click()
    button(page, "Save").click()
    expect(card(page, "Policies and settings")).to_contain_text("compress")
    NODE.call("DELETE", f"/roo/v1/leases/{lease}")
    expect(page.get_by_text("There is no such route")).to_be_visible()


def a_save_that_drops_a_protection_asks_first(page):
    NODE.route("staff.test:http", {"to": UPSTREAM, "auth": {"basic": ["ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="]}})
    go(page, "/routes/staff.test:http")
    button(page, "Edit").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("checkbox", name="Password").uncheck()
    button(dialog, "Review changes").click()
    expect(dialog).to_contain_text("would lose basic authentication")
    expect(dialog).not_to_contain_text("is valid")
    button(dialog, "Save").click()
    assert NODE.visit("staff.test") == 401
    dialog.get_by_label("Save with less protection").check()
    button(dialog, "Save").click()
    until("the route is open", lambda: NODE.visit("staff.test") == 200)
    expect(dialog).to_have_count(0)


def a_refusal_names_its_policy(page):
    NODE.route("guarded.test:http", {"to": UPSTREAM, "deny_clients": ["192.0.2.0/24"], "allow_clients": ["10.0.0.0/8"]})
    for client, verdict in [
        ("192.0.2.1", "Refused by deny_clients"),
        ("198.51.100.1", "Refused by allow_clients"),
        ("10.0.0.1", "Forwarded as /"),
    ]:
        go(page, f"/explain?url=http://guarded.test/&client={client}")
        expect(page.locator(".explanation")).to_contain_text(verdict)


def a_ban_is_added_explained_and_removed(page):
    go(page, "/bans")
    button(page, "Add ban").click()
    dialog = page.get_by_role("dialog")
    page.get_by_label("Address or network").fill("192.0.2.300")
    page.get_by_label("Reason (optional)").fill("<b>scraping</b>")
    button(dialog, "Ban").click()
    expect(dialog).to_contain_text("Invalid network")
    page.get_by_label("Address or network").fill("192.0.2.0/24")
    button(dialog, "Ban").click()
    expect(row(page, "192.0.2.0/24")).to_contain_text("<b>scraping</b>")
    go(page, "/explain?url=http://guarded.test/&client=192.0.2.9")
    expect(page.locator(".explanation")).to_contain_text("Refused: manual ban of 192.0.2.0/24")
    go(page, "/bans?q=192.0.2.9")
    button(page, "Remove the ban of 192.0.2.0/24").click()
    button(dialog, "Remove").click()
    expect(page.get_by_text("No ban matches")).to_be_visible()

    # The browser's real address is a trusted proxy, which no ban affects.
    page.route(
        lambda url: "bans?limit=0" in url, lambda route: route.fulfill(json={"own_address": "192.0.2.9"}), times=1
    )
    button(page, "Add ban").click()
    page.get_by_label("Address or network").fill("192.0.2.9")
    button(dialog, "Ban").click()
    expect(dialog).to_contain_text("your own address, 192.0.2.9")
    expect(page.get_by_text("No ban matches")).to_be_visible()
    button(dialog, "Ban anyway").click()
    expect(row(page, "192.0.2.9")).to_be_visible()
    NODE.call("DELETE", "/roo/v1/bans/192.0.2.9")


def the_doctor_reports(page):
    go(page, "/nodes")
    button(page, "Run checks").click()
    expect(row(card(page, "Doctor"), "OK").first).to_be_visible()


def ten_thousand_routes_are_paged_and_searched(page):
    go(page, "/routes?q=site-")
    for first in range(0, ROUTES, ROUTES_PER_TRANSACTION):
        numbers = range(first, first + ROUTES_PER_TRANSACTION)
        puts = [{"op": "put", "key": f"com.roo.host:site-{n:04}.test:http", "text": UPSTREAM} for n in numbers]
        NODE.call("POST", "/roo/v1/txn", {"success": puts})
    expect(page.get_by_text("1–50 of 10,000")).to_be_visible()
    assert page.locator("*").count() < ELEMENTS_MAX
    button(page, "Next").click()
    expect(page.locator("tbody tr").first).to_contain_text("site-0050")
    expect(page.get_by_text("51–100 of 10,000")).to_be_visible()
    button(page, "Previous").click()
    expect(page.locator("tbody tr").first).to_contain_text("site-0000")
    page.get_by_role("searchbox").fill("SITE-9876")
    expect(page.locator("tbody tr")).to_have_text([re.compile("site-9876")])


def the_key_browser_skips_the_keys_of_routes(page):
    for key in ("apple", "zebra"):
        NODE.put(key, "fruit or animal")
    go(page, "/keys")
    expect(page.locator("tbody a")).to_have_text(["apple", "zebra"])
    button(page, "Routes").click()
    expect(row(page, "site-0000")).to_be_visible()
    button(page, "Next").click()
    expect(page.get_by_text("Page 2")).to_be_visible()
    expect(row(page, "site-0050")).to_be_visible()


def a_heap_profile_is_drawn_as_a_flame_graph(page):
    go(page, "/profile?kind=heap")
    button(page, "Record").click()
    graph = page.get_by_role("application")
    expect(graph).to_contain_text("roo")
    expect(page.locator(".selection")).to_contain_text("100%all")
    graph.press("ArrowDown")
    expect(page.locator(".selection span")).not_to_have_text("all")
    # Zooming in gives a narrow frame the full width.
    narrowest = graph.locator("div").last
    assert narrowest.bounding_box()["width"] < graph.bounding_box()["width"]
    narrowest.dispatch_event("click")
    assert graph.locator(".selected").bounding_box()["width"] == graph.bounding_box()["width"]
    expect(card(page, "Top functions").locator("tbody tr").first).to_contain_text("iB")
    with page.expect_download() as download:
        button(page, "Download pprof").click()
    assert download.value.path().read_bytes().startswith(b"\x1f\x8b"), "the profile is not gzip"


def live_requests_and_top_clients_are_shown(page):
    def visit(path, client="192.0.2.7"):
        return send(NODE.http, "GET", path, None, {"Host": "live.test", "X-Forwarded-For": client})[0]

    NODE.route("live.test:http", UPSTREAM)
    NODE.route("live.test:http/down/", "http://127.0.0.1:9")
    until("both routes are served", lambda: visit("/down/") in (502, 503))
    go(page, "/traffic?rule=live.test")
    live, clients = card(page, "Live requests"), card(page, "Top clients")
    expect(row(live, "live.test/down/").first).to_contain_text("upstream-refused")
    markup = "/down/<img/src=x/onerror=alert(1)>"
    assert visit(f"{markup}?card=4242", "198.51.100.9") in (502, 503)
    expect_text_only(page, live, markup)
    expect_text_only(page, card(page, "Top paths"), markup)
    expect(page.locator("main")).not_to_contain_text("card=")

    with page.expect_request(re.compile("/roo/v1/top.*sort=time")):
        button(card(page, "Top paths"), "Time").click()
    expect(row(card(page, "Top paths"), markup)).to_contain_text(re.compile(r"\d m?s$"))

    button(live, "Pause").click()
    visit("/later")
    expect(row(card(page, "Top paths"), "/later")).to_be_visible()
    expect(row(live, "/later")).to_have_count(0)
    button(live, "Resume").click()
    expect(row(live, "/later")).to_contain_text("192.0.2.7")

    clients.get_by_role("link", name="198.51.100.9").click()
    expect(clients.locator("tbody tr")).to_have_count(1)
    expect(live.locator("tbody tr")).to_have_count(1)

    button(clients, "Ban 198.51.100.9").click()
    button(page.get_by_role("dialog"), "Ban").click()
    until("the client is banned", lambda: visit("/banned", "198.51.100.9") == 403)
    # A write reloads the page's data. The tail's first response, which has the recent failures, must survive that.
    held = []
    page.route("**/roo/v1/requests?*status=403*", lambda route: held.append((route, route.fetch())), times=1)
    go(page, "/traffic?client=198.51.100.9&status=403")
    until("the node has sent the recent failures", lambda: page.evaluate("true") and held)
    page.evaluate("import('/roo/ui/lib/resources.js').then(resources => resources.refresh())")
    route, response = held[0]
    route.fulfill(response=response)
    expect(row(live, "/banned").first).to_contain_text("403")
    assert visit("/") == 200
    NODE.call("DELETE", "/roo/v1/bans/198.51.100.9")


def a_click_on_the_errors_lists_their_requests(page):
    NODE.route("broken.test:http", "http://127.0.0.1:9")
    until("the route is served", lambda: NODE.visit("broken.test") in (502, 503))
    markup = "/cart/<img/src=x/onerror=alert(1)>"
    send(NODE.http, "GET", markup, None, {"Host": "broken.test", "X-Forwarded-For": "203.0.113.9"})

    go(page, "/routes/broken.test:http")
    plot = card(page, "Errors").get_by_role("img")
    plot.click(position={"x": plot.bounding_box()["width"] - 1, "y": 10})
    expect(page).to_have_url(re.compile(r"#/traffic\?rule=broken.test%3Ahttp&status=5xx&since=20"))
    page.go_back()
    plot.press("Enter")
    found = card(page, "Recorded requests")
    expect(row(found, markup)).to_contain_text("203.0.113.0/24")
    screenshot(page, "recorded-requests")

    row(found, markup).get_by_role("button").click()
    details = page.get_by_role("dialog")
    expect_text_only(page, details, markup)
    expect(details).to_contain_text("127.0.0.1:9")
    screenshot(page, "request-details")
    request_id = re.search(r"[0-9a-f]{32}", details.inner_text())[0]
    button(details, "Close").click()

    go(page, "/traffic?status=4xx")
    page.get_by_role("searchbox", name="Request ID").press_sequentially(request_id)
    expect(found.locator("tbody tr")).to_have_count(1)
    size = page.viewport_size
    page.set_viewport_size({"width": 390, "height": 900})
    expect(row(found, markup)).to_contain_text(re.compile(r"\d m?s"), use_inner_text=True)
    page.set_viewport_size(size)

    page.get_by_role("link", name="Live requests").click()
    expect(found).to_have_count(0)
    go(page, "/traffic")
    with page.expect_request(re.compile("/roo/v1/top.*sort=errors")):
        button(card(page, "Top paths"), "Errors").click()
    expect(card(page, "Live requests")).to_contain_text("broken.test")
    screenshot(page, "traffic")


def a_cpu_profile_is_drawn_as_a_flame_graph(page):
    go(page, "/profile")
    button(page, "Record").click()
    graph = page.get_by_role("application")
    # Searching all routes gives the profiler something to sample.
    until("the profile is drawn", lambda: NODE.call("GET", "/roo/v1/routes?search=absent") == [] and graph.is_visible())
    expect(graph).to_contain_text("roo")
    expect(page.locator(".selection")).to_contain_text(re.compile(r"\d m?s · 100%all"))


run(
    label_problems_are_listed_as_text,
    assets_are_small_compressed_and_revalidated,
    a_route_from_labels_is_read_only_and_names_its_service,
    a_failing_certificate_shows_its_error,
    a_cached_route_shows_its_hit_ratio_and_is_purged,
    an_edit_keeps_the_lease,
    a_save_that_drops_a_protection_asks_first,
    a_refusal_names_its_policy,
    a_ban_is_added_explained_and_removed,
    the_doctor_reports,
    live_requests_and_top_clients_are_shown,
    a_click_on_the_errors_lists_their_requests,
    ten_thousand_routes_are_paged_and_searched,
    the_key_browser_skips_the_keys_of_routes,
    a_heap_profile_is_drawn_as_a_flame_graph,
    a_cpu_profile_is_drawn_as_a_flame_graph,
)
