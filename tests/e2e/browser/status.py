"""One node with a route in each state. The dashboard gives each the same colour, cause and fix on every page."""

import re
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import traffic_files
from harness import (
    HOSTILE,
    NODES,
    SETUP,
    UPSTREAM,
    button,
    card,
    expect_text_only,
    go,
    row,
    run,
    screenshot,
    send,
    until,
)
from playwright.sync_api import expect

(NODE,) = NODES


class Broken(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_error(500)


def each_state_has_its_colour(page):
    broken = ThreadingHTTPServer(("127.0.0.1", 0), Broken)
    Thread(target=broken.serve_forever, daemon=True).start()
    NODE.route("flaky.test:http", f"http://127.0.0.1:{broken.server_port}")
    NODE.route("down.test:http", "http://127.0.0.1:1")
    NODE.route("listed.test:http", {"to": UPSTREAM, "deny_lists": ["tor"]})
    NODE.route("static.test:http", "site:unpublished")
    for host in ("idle.test", "*.wild.test", "up.test"):
        NODE.route(f"{host}:http", UPSTREAM)
    until("the last route is served", lambda: NODE.visit("up.test") == 200)
    assert [NODE.visit("flaky.test") for _ in range(6)] == [500] * 6
    assert NODE.visit("down.test") in (502, 503)
    until("two checks have failed", lambda: NODE.call("GET", "/roo/v1/routes?traffic=1&status=failing"))
    page.goto(f"{NODE.url}#/routes")
    for host, tone, text in [
        ("flaky.test", "warning", "Failing"),
        ("down.test", "error", "Down"),
        ("listed.test", "error", "Down"),
        ("static.test", "error", "Down"),
        ("a.admin.test", "error", "Closed"),
        ("idle.test", "info", "Idle"),
        ("up.test", "ok", "Up"),
    ]:
        expect(row(page, host).locator(f".status.{tone}")).to_have_text(text)
    expect(row(page, "flaky.test")).to_contain_text(re.compile(r"6 in \d+ (s|min)6 of 6"))
    site = f"http://up.test:{NODE.http.split(':')[1]}/"
    expect(row(page, "up.test").locator("a[target]")).to_have_attribute("href", site)
    expect(row(page, "wild.test").locator("a[target]")).to_have_count(0)
    screenshot(page, "routes")


def the_list_is_filtered_and_sorted_by_its_url(page):
    button(page, "5xx").click()
    expect(page.locator("tbody tr").first).to_contain_text("flaky.test")
    button(page, "Failing").click()
    expect(page.locator("tbody tr")).to_have_text([re.compile("flaky.test")])
    button(page, "Idle").click()
    for _ in range(2):
        button(page, "Host").click()
    page.reload()
    expect(page.locator("tbody tr")).to_have_text([re.compile("idle.test"), re.compile("wild.test")])
    assert send(NODE.api, "GET", "/roo/v1/routes?status=green", None, {})[0] == 400


def a_route_page_has_the_cause_and_the_fix(page):
    go(page, "/routes/idle.test:http")
    expect(card(page, "Instances")).to_contain_text("Not contacted yet")
    go(page, "/routes/a.admin.test:http")
    expect(page.get_by_role("alert").first).to_contain_text("Correct the labels of admin")
    go(page, "/routes/down.test:http")
    expect(page.locator(".explanation .notice.error")).to_contain_text("othing is listening on 127.0.0.1:1")
    screenshot(page, "route")


def problems_need_attention_and_leave_room_for_charts(page):
    go(page, "/overview?findings=all")
    problems = card(page, "Needs attention")
    expect(problems).to_contain_text("/ has answered 500 since")
    expect(problems).to_contain_text("the address list tor is not in --address-lists")
    expect(problems.get_by_text("Correct the labels of admin")).to_have_count(1)
    expect(problems).not_to_contain_text("rollback")
    screenshot(page, "overview")
    page.set_viewport_size({"width": 390, "height": 844})
    go(page, "/overview")
    expect(card(page, "Requests")).to_be_in_viewport(ratio=1)
    go(page, "/traffic")
    expect(card(page, "Top paths")).to_contain_text("flaky.test", use_inner_text=True)
    page.set_viewport_size({"width": 1280, "height": 720})


def a_warning_is_accepted_with_a_reason_and_can_return(page):
    finding = "route-policy:staging/staging.example"
    NODE.call("PUT", "/roo/v1/policies/staging", {"hosts": ["staging.example"], "hsts": True})
    go(page, "/overview?findings=all")
    button(page, f"Accept {finding}").click()
    page.get_by_label("Reason (optional)").fill(HOSTILE)
    button(page.get_by_role("dialog"), "Accept").click()
    expect(card(page, "Needs attention")).not_to_contain_text("staging.example")

    go(page, "/nodes")
    expect_text_only(page, card(page, "Accepted findings"))
    screenshot(page, "accepted")
    button(page, f"Unaccept {finding}").click()
    button(page.get_by_role("dialog"), "Unaccept").click()
    expect(card(page, "Accepted findings")).to_have_count(0)
    go(page, "/overview?findings=all")
    expect(card(page, "Needs attention")).to_contain_text("staging.example")
    NODE.call("DELETE", "/roo/v1/policies/staging?force=true")


def nodes_show_name_version_and_traffic(page):
    (node,) = NODE.call("GET", "/roo/v1/nodes")
    go(page, "/nodes")
    expect(row(page, node["name"])).to_contain_text(re.compile(rf"{node['version']}\d+ in \d+ (s|min)"))
    expect(card(page, "Backups")).to_contain_text(re.compile("ago|just now"))
    screenshot(page, "nodes")


def the_charts_of_a_new_node_begin_at_its_start(page):
    go(page, "/routes/up.test:http")
    expect(page.locator(".marks")).to_contain_text("No figures before")
    expect(card(page, "Requests").locator("path.line").first).to_have_attribute("d", re.compile(r"^M0\.00 .*L100\."))
    expect(card(page, "History")).to_contain_text("Added by an anonymous user")


def a_redirect_and_a_new_destination_are_described_in_words(page):
    NODE.route("moved.test:http", {"redirect": "https://target.test{path}"})
    NODE.route("idle.test:http", "http://127.0.0.1:2")
    go(page, "/routes")
    expect(row(page, "moved.test")).to_contain_text("Redirect to https://target.test{path}")
    go(page, "/routes/idle.test:http")
    expect(card(page, "History")).to_contain_text("Destination changed by an anonymous user")


def a_host_is_one_row_that_opens_into_its_rules(page):
    NODE.route("bakery.test:http", UPSTREAM)
    NODE.route("bakery.test:http/;01", {"match": {"exact": "/xmlrpc.php"}, "respond": {"status": 403}})
    NODE.route("bakery.test:http/shop/", "site:unpublished")
    go(page, "/routes")
    expect(row(page, "bakery.test")).to_have_text([re.compile("3 routes.*Down")])
    row(page, "bakery.test").get_by_text("3 routes").click()
    expect(page.locator("td div.inner")).to_have_count(3)
    expect(row(page, "= /xmlrpc.php")).to_contain_text("Respond 403")
    screenshot(page, "hosts")
    button(page, "bakery.test").click()
    expect(page.locator("td div.inner")).to_have_count(0)


def a_route_page_shows_its_standby_and_sizes_and_its_pause_exempts_an_office(page):
    NODE.route("office.test:http", {"to": UPSTREAM, "standby": "http://127.0.0.2:3", "max_body_bytes": "50MiB"})
    go(page, "/routes/office.test:http")
    expect(row(card(page, "Instances"), "127.0.0.2:3")).to_contain_text("Standby")
    expect(card(page, "Policies and settings")).to_contain_text("50 MiB")
    expect(card(page, "Requests").locator("header")).to_contain_text("last 1 hour")

    button(page, "Pause").click()
    page.get_by_label("Keep serving these addresses").fill("127.0.0.1, 192.0.2.0/24")
    screenshot(page, "pause")
    button(page.get_by_role("dialog"), "Pause").click()
    expect(button(page, "Resume")).to_be_visible()
    assert NODE.visit("office.test") == 200


def a_percentile_beyond_the_histogram_is_not_understated(page):
    script = """async () => {
        const url = performance.getEntriesByType("resource").find(({ name }) => name.endsWith("/lib/format.js")).name;
        const { latency } = await import(url);
        return [latency(29_000), latency(30_000)];
    }"""
    assert page.evaluate(script) == ["29 s", "over 30 s"]


def long_ranges_mark_changes_problems_and_gaps(page):
    now = int(time.time())
    for step, start in traffic_files.intervals():
        age = (now - start) // step
        problems = [("instances", "up.test:http", HOSTILE, start, start + 60)] if age == 30 else []
        routes = {"up.test:http": [12 * step, *[0] * 17, 2048 * step]}
        # The only node was down twice. The later gap includes the current point if the node started late in it.
        seconds = step // 2 if age in (1, 60) else step
        file = traffic_files.encode(seconds, routes, 2 if age == 50 else 1, problems)
        traffic_files.write(Path(SETUP["data"]), step, start, b"damaged" if age == 70 else file)
    chart = card(page, "Requests")
    for name in ("24 hours", "7 days", "30 days"):
        button(page, name).click()
        expect(chart.locator("header")).to_contain_text(f"last {name}")
        for mark, count in (".gap", 4), (".problem", 1), (".marker", 1):
            expect(chart.locator(mark)).to_have_count(count)
        starts = re.findall(r"M([\d.]+)", chart.locator("path.line").first.get_attribute("d"))
        assert sum(float(x) < 95 for x in starts) == 4, starts
    expect_text_only(page, card(page, "Past problems"))
    for _ in range(4):
        chart.get_by_role("img").press("Shift+ArrowLeft")
    expect(chart.locator("strong")).to_have_text("12")
    expect(card(page, "Bandwidth").locator("strong")).to_have_text("2 KiB/s")
    expect_text_only(page, page.locator(".marks"))
    screenshot(page, "history")


run(
    each_state_has_its_colour,
    the_list_is_filtered_and_sorted_by_its_url,
    a_route_page_has_the_cause_and_the_fix,
    problems_need_attention_and_leave_room_for_charts,
    a_warning_is_accepted_with_a_reason_and_can_return,
    nodes_show_name_version_and_traffic,
    the_charts_of_a_new_node_begin_at_its_start,
    long_ranges_mark_changes_problems_and_gaps,
    a_redirect_and_a_new_destination_are_described_in_words,
    a_host_is_one_row_that_opens_into_its_rules,
    a_route_page_shows_its_standby_and_sizes_and_its_pause_exempts_an_office,
    a_percentile_beyond_the_histogram_is_not_understated,
)
