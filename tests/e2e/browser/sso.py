"""Single sign-on on three nodes, with Glewlwyd and a second provider. Each step starts where the one before ended."""

import contextlib
import http.client
import json
import re
import socket
import sqlite3
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import glewlwyd
from harness import NODES, SETUP, UPSTREAM, button, go, kill, run, send, until
from playwright.sync_api import expect

FIRST, SECOND, THIRD = NODES
DIRECTORY = Path(SETUP["directory"])
GLEWLWYD, MOCK = SETUP["providers"]


class Balancer:
    """Passes TCP connections to one node."""

    def __init__(self):
        self.listener, self.node, self.connections = socket.create_server(("127.0.0.1", 0)), FIRST, []
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, server = self.listener.accept()[0], connect(self.node)
            self.connections.append(client)
            for pair in (client, server), (server, client):
                threading.Thread(target=self.copy, args=pair, daemon=True).start()

    @staticmethod
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def switch_to(self, node):
        self.node = node
        while self.connections:
            with contextlib.suppress(OSError):
                self.connections.pop().shutdown(socket.SHUT_RDWR)


def connect(node):
    host, port = node.https.split(":")
    return socket.create_connection((host, int(port)))


BALANCER = Balancer()
SHOP, BLOG, WIKI, MAIL, DASHBOARD = ORIGINS = [
    f"https://{name}.localhost:{BALANCER.port}" for name in ("shop", "blog", "wiki", "mail", "dashboard")
]


def status(node, origin, cookie="", path="/", method="GET", headers=None):
    """The status that a script gets from one node; 0 if the host has no certificate yet."""
    host = origin.removeprefix("https://")
    connection = http.client.HTTPConnection(host)
    with contextlib.suppress(ssl.SSLError), contextlib.closing(connection):
        connection.sock = ssl._create_unverified_context().wrap_socket(
            connect(node), server_hostname=host.split(":")[0]
        )
        connection.request(method, path, headers={"Cookie": cookie, **(headers or {})})
        return connection.getresponse().status
    return 0


def statuses(origin, cookie, path="/"):
    return {status(node, origin, cookie, path) for node in NODES}


def cookie_of(page, origin, path="/"):
    """A copy of the browser's cookies, which every node accepts."""
    cookie = "; ".join(f"{it['name']}={it['value']}" for it in page.context.cookies(origin))
    assert statuses(origin, cookie, path) == {200}
    return cookie


def expect_ended(origin, cookie, path="/"):
    until("every node refuses the session", lambda: statuses(origin, cookie, path) == {401})


def roo(*arguments):
    environment = {"ROO_ADDR": SECOND.api, "ROO_TOKEN": SECOND.token}
    subprocess.run([SETUP["roo"], *arguments], env=environment, check=True)


def type_password(page, name):
    page.get_by_label("Login", exact=True).fill(name)
    page.get_by_label("Password", exact=True).fill(glewlwyd.PASSWORD)
    page.keyboard.press("Enter")


def confirm(page):
    """Glewlwyd shows this button at every login."""
    page.get_by_role("button", name="Continue").click()


def expect_user(page, name):
    expect(page.locator("body")).to_contain_text(f"x-forwarded-email: {name}@shop.example")
    assert "roo-oidc" not in page.locator("body").inner_text()


def one_policy_by_flags_and_one_from_a_file(page):
    flags = ["--oidc-issuer", f"http://{GLEWLWYD}/api/oidc", "--oidc-client-id", "roo"]
    roo("policy", "add", "staff", *flags, "--oidc-client-secret", glewlwyd.PASSWORD, "--oidc-allow-groups", "staff")
    (DIRECTORY / "client-secret").write_text(glewlwyd.PASSWORD + "\r\n")
    flags += ["--oidc-client-secret-file", DIRECTORY / "client-secret", "--oidc-refresh", "1s"]
    roo("policy", "add", "renewed", *flags, "--oidc-allow-groups", "staff")
    oidc = {"issuer": f"http://{MOCK}", "client_id": "a", "client_secret": "b", "allow": {"domains": "shop.example"}}
    (DIRECTORY / "guests.json").write_text(json.dumps({"auth": {"oidc": oidc}}))
    roo("policy", "add", "guests", "--file", DIRECTORY / "guests.json")
    for host, policy in ("shop", "staff"), ("blog", "staff"), ("wiki", "guests"), ("mail", "renewed"):
        FIRST.route(f"{host}.localhost:https", {"to": UPSTREAM, "policies": [policy]})
    # A redirect also shows that the node has the key of sessions.
    pairs = [(node, origin) for node in NODES for origin in ORIGINS]
    until("all is served", lambda: all(status(*pair, headers={"Accept": "text/html"}) == 302 for pair in pairs))
    assert glewlwyd.PASSWORD not in str(FIRST.call("GET", "/roo/v1/routes/shop.localhost:https"))


def a_login_starts_on_one_node_and_ends_on_another(page):
    page.goto(f"{SHOP}/cart?item=1")
    BALANCER.switch_to(SECOND)
    type_password(page, "ann")
    confirm(page)
    expect_user(page, "ann")
    assert page.url == f"{SHOP}/cart?item=1"
    assert "x-forwarded-groups: staff" in page.locator("body").inner_text()
    cookie_of(page, SHOP)


def another_host_needs_no_password_and_a_logout_holds_on_every_node(page):
    page.goto(BLOG)
    confirm(page)
    expect_user(page, "ann")
    copy = cookie_of(page, BLOG)
    page.goto(f"{BLOG}/.roo/oidc/logout")
    expect(page.get_by_role("heading")).to_have_text("Logged out")
    assert all("login" in cookie["name"] for cookie in page.context.cookies(BLOG))
    expect_ended(BLOG, copy)


def the_provider_ends_a_session_by_its_back_channel(page):
    page.goto(SHOP)
    confirm(page)
    expect_user(page, "ann")
    copy = cookie_of(page, SHOP)
    sid = next(it["value"] for it in page.context.cookies(f"http://{GLEWLWYD}") if it["name"] == "GLEWLWYD2_OIDC_SID")
    assert page.request.delete(f"http://{GLEWLWYD}/api/oidc/session/{sid}").ok
    expect_ended(SHOP, copy)


def an_admin_of_the_dashboard_is_named_in_the_audit_log_and_revoked(page):
    page.context.clear_cookies()
    page.goto(DASHBOARD)
    type_password(page, "ann")
    confirm(page)
    expect(page.locator(".user")).to_have_text("ann@shop.example")
    copy = cookie_of(page, DASHBOARD, "/roo/v1/session")
    assert status(THIRD, DASHBOARD, copy, "/roo/v1/kv/note", "PUT") == 403, "without the header against CSRF"
    assert status(THIRD, DASHBOARD, copy, "/roo/v1/kv/note", "PUT", {"X-Roo-CSRF": "1"}) == 200
    until("the write is audited", lambda: re.search("ann@shop.example.*/kv/note", Path(SETUP["log"]).read_text()))
    roo("session", "revoke", "ann@shop.example")
    expect_ended(DASHBOARD, copy, "/roo/v1/session")
    expect(page.get_by_text("Your session has ended")).to_be_visible()
    button(page, "Log in").click()
    confirm(page)
    expect(page.locator(".user")).to_have_text("ann@shop.example")
    button(page, "Log out").click()
    expect(page.get_by_role("heading")).to_have_text("Logged out")


def a_reader_cannot_write_and_is_refused_by_the_shop(page):
    page.context.clear_cookies()
    page.goto(DASHBOARD)
    type_password(page, "bob")
    confirm(page)
    expect(page.locator(".user")).to_have_text("bob@shop.example")
    go(page, "#/routes")
    expect(page.get_by_text("shop.localhost").first).to_be_visible()
    expect(button(page, "Add route")).to_have_count(0)
    forged = {"X-Roo-CSRF": "1", "X-Forwarded-Groups": "admins"}
    copy = cookie_of(page, DASHBOARD, "/roo/v1/session")
    assert status(THIRD, DASHBOARD, copy, "/roo/v1/kv/note", "PUT", forged) == 403
    page.goto(SHOP)
    confirm(page)
    expect(page.get_by_text("You are logged in as bob@shop.example")).to_be_visible()
    button(page, "Log out").click()
    expect(page.get_by_role("heading")).to_have_text("Logged out")


def without_a_provider_the_dashboard_trusts_no_header(page):
    FIRST.call("PUT", "/roo/v1/policies/staff", {"allow_clients": []})
    until("the dashboard shows its own login", lambda: status(THIRD, DASHBOARD) == 200)
    forged = {"X-Forwarded-User": "ann", "X-Forwarded-Groups": "admins", "X-Roo-Issuer": "a", "X-Roo-Login": "a"}
    assert status(THIRD, DASHBOARD, path="/roo/v1/session", headers=forged) == 401


def refresh_tokens():
    """How many Glewlwyd has issued, after the first login."""
    return until("the tokens are counted", lambda: glewlwyd.refresh_tokens(DIRECTORY), retried=sqlite3.DatabaseError)


def log_in_to_mail(page, name):
    page.context.clear_cookies()
    page.goto(MAIL)
    type_password(page, name)
    confirm(page)
    expect_user(page, name)
    return cookie_of(page, MAIL)


def parallel_requests_on_all_nodes_renew_with_tokens_that_work_once(page):
    copy, before = log_in_to_mail(page, "dee"), refresh_tokens()

    def is_renewed_twice():
        with ThreadPoolExecutor(20) as pool:
            assert set(pool.map(lambda number: status(NODES[number % 3], MAIL, copy), range(20))) == {200}
        return refresh_tokens() >= before + 2

    until("the session is renewed twice", is_renewed_twice)
    assert page.reload().request.redirected_from is None
    expect_user(page, "dee")


def a_user_who_leaves_the_group_or_is_deleted_is_out_on_every_node(page):
    copy = cookie_of(page, MAIL)
    glewlwyd.change_user(GLEWLWYD, "dee", ["guests"])
    until("every node refuses the user", lambda: statuses(MAIL, copy) == {403})
    page.reload()
    expect(page.get_by_text("No entry of allow.groups matches")).to_be_visible()
    glewlwyd.change_user(GLEWLWYD, "dee", ["staff"])
    until("every node admits the user", lambda: statuses(MAIL, copy) == {200})
    glewlwyd.delete_user(GLEWLWYD, "dee")
    expect_ended(MAIL, copy)


def a_logout_ends_a_renewed_session_and_leads_to_the_provider(page):
    # A logout leaves the link out if discovery takes 2 s. Once a discovery has succeeded, the node remembers it.
    page.context.clear_cookies()
    link = page.get_by_role("link", name="Log out at the provider")
    until("the node knows the provider's logout", lambda: page.goto(f"{MAIL}/.roo/oidc/logout") and link.count())

    copy, before = log_in_to_mail(page, "ann"), refresh_tokens()
    until("it is renewed", lambda: statuses(MAIL, copy) == {200} and refresh_tokens() > before)
    page.goto(f"{MAIL}/.roo/oidc/logout")
    expect_ended(MAIL, copy)
    assert all("login" in cookie["name"] for cookie in page.context.cookies(page.url))
    link.click()
    # Glewlwyd finds the session by the ID token.
    expect(page).to_have_url(re.compile(r"login\.html\?.*sid=\w"))


def a_session_that_is_due_outlasts_the_quorum(page):
    BALANCER.switch_to(THIRD)
    log_in_to_mail(page, "ann")
    kill(FIRST)
    kill(SECOND)
    page.wait_for_timeout(1100)
    assert page.reload().request.redirected_from is None
    expect_user(page, "ann")


def a_login_at_the_second_provider_needs_no_quorum(page):
    page.route("https://cdn.jsdelivr.net/**", lambda route: route.fulfill(content_type="text/css", body=""))
    page.goto(f"{WIKI}/start")
    button(page, "cy").first.click()
    expect_user(page, "cy")


def is_up(address, path):
    with contextlib.suppress(OSError):
        return send(address, "GET", path, None, {})[0] == 200


with contextlib.ExitStack() as stack:
    user = json.dumps({"sub": "cy", "email": "cy@shop.example"})
    for command in (
        ["glewlwyd", "-c", glewlwyd.prepare(DIRECTORY, GLEWLWYD)],
        [SETUP["mock"], "--host", MOCK.split(":")[0], "--port", MOCK.split(":")[1], "--user-claims", user],
    ):
        stack.callback(subprocess.Popen(command).kill)
    until("Glewlwyd is up", lambda: is_up(GLEWLWYD, "/login.html"))
    glewlwyd.populate(GLEWLWYD, ORIGINS, {"ann": ["staff", "admins"], "bob": ["auditors"], "dee": ["staff"]})
    until("the second provider is up", lambda: is_up(MOCK, "/.well-known/openid-configuration"))
    run(
        one_policy_by_flags_and_one_from_a_file,
        a_login_starts_on_one_node_and_ends_on_another,
        another_host_needs_no_password_and_a_logout_holds_on_every_node,
        the_provider_ends_a_session_by_its_back_channel,
        an_admin_of_the_dashboard_is_named_in_the_audit_log_and_revoked,
        a_reader_cannot_write_and_is_refused_by_the_shop,
        without_a_provider_the_dashboard_trusts_no_header,
        parallel_requests_on_all_nodes_renew_with_tokens_that_work_once,
        a_user_who_leaves_the_group_or_is_deleted_is_out_on_every_node,
        a_logout_ends_a_renewed_session_and_leads_to_the_provider,
        a_session_that_is_due_outlasts_the_quorum,
        a_login_at_the_second_provider_needs_no_quorum,
        is_strict=False,
    )
