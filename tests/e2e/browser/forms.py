"""Everyday tasks without a terminal, on one node with a secret. Each step starts where the one before ended."""

import base64
import contextlib
import http.client
import re
import socket
import ssl
import subprocess
from pathlib import Path

from harness import NODES, SETUP, UPSTREAM, button, card, go, row, run, screenshot, send, serve_source_files, until
from playwright.sync_api import expect

(NODE,) = NODES
DIRECTORY = Path(SETUP["directory"])


def visit(host, credentials=None):
    headers = {"Authorization": f"Basic {base64.b64encode(credentials.encode()).decode()}"} if credentials else {}
    return send(NODE.http, "GET", "/", None, {"Host": host, **headers})


def visit_https(host):
    """The status and the certificate, or `None` for both if the handshake fails."""
    address, port = NODE.https.split(":")
    connection = http.client.HTTPConnection(host)
    with contextlib.suppress(ssl.SSLError, ConnectionError), contextlib.closing(connection):
        plain = socket.create_connection((address, int(port)))
        connection.sock = ssl._create_unverified_context().wrap_socket(plain, server_hostname=host)
        certificate = connection.sock.getpeercert(binary_form=True)
        connection.request("GET", "/")
        return connection.getresponse().status, certificate
    return None, None


def expect_status(host, status, credentials=None):
    until(f"{host} responds with {status}", lambda: visit(host, credentials)[0] == status)


def document(rule):
    return NODE.call("GET", f"/roo/v1/routes/{rule}")["route"]


def field(page, label):
    return page.get_by_role("dialog").get_by_label(label, exact=True)


def press(page, name):
    button(page.get_by_role("dialog"), name).click()


def finish(page, name):
    press(page, name)
    expect(page.get_by_role("dialog")).to_have_count(0)


def switch(page, protection, is_on=True):
    page.get_by_role("checkbox", name=protection, exact=True).set_checked(is_on)


def start_route(page, rule, protection):
    go(page, "/routes")
    button(page, "Add route").first.click()
    field(page, "Host and path").fill(rule)
    field(page, "Destinations").fill(UPSTREAM)
    switch(page, protection)


def save_weaker(page, warning):
    press(page, "Review changes")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(warning)
    screenshot(page, "review")
    press(page, "Save")
    switch(page, "Save with less protection")
    finish(page, "Save")


def log_in(page, token):
    button(page, "Log in").click()
    page.get_by_label("Token", exact=True).fill(token)
    page.keyboard.press("Enter")
    expect(button(page, "Log out")).to_be_visible()


def a_route_gets_a_password(page):
    page.goto(NODE.url)
    log_in(page, NODE.token)
    start_route(page, "wiki.test:http", "Password")
    field(page, "User name").fill("ann")
    press(page, "Add route")
    expect(page.get_by_role("group", name="Users")).to_contain_text("Enter a password for ann")
    page.get_by_placeholder("Password").fill("correct horse")
    expect(page.get_by_text("wiki.test:http is valid")).to_be_visible()
    screenshot(page, "password")
    finish(page, "Add route")
    expect_status("wiki.test", 200, "ann:correct horse")
    assert visit("wiki.test")[0] == visit("wiki.test", "ann:wrong")[0] == 401
    assert NODE.call("GET", "/roo/v1/kv/com.roo.host:wiki.test:http")["auth"]["basic"][0].startswith("ann:$2")


def an_edit_shows_errors_in_place_and_keeps_the_password(page):
    button(page, "Edit").click()
    switch(page, "Password", False)
    switch(page, "Password")
    for words, found in [
        ("self-signed", "skip verification"),
        ("SSL", "skip verification"),
        ("upload", "largest request body"),
        ("whitelist", "Switch on “Allow list” above"),
    ]:
        field(page, "Find a setting").fill(words)
        expect(page.locator("section.more")).to_contain_text(found, ignore_case=True)
    field(page, "Find a setting").fill("rate limit")
    press(page, "Add rate limit")
    field(page, "Rate").fill("often")
    expect(field(page, "Rate")).to_have_accessible_description(re.compile("often"))
    screenshot(page, "error")
    field(page, "Rate").fill("1000/m")
    press(page, "JSON")
    expect(field(page, "Document")).to_have_value(re.compile("ann:<redacted>.*1000/m", re.DOTALL))
    press(page, "Form")
    press(page, "Review changes")
    expect(page.locator("dialog .diff > *")).to_have_text([re.compile("rate_limit.*1000")])
    finish(page, "Save")
    assert "rate_limit" in document("wiki.test:http")
    assert visit("wiki.test", "ann:correct horse")[0] == 200


def a_path_below_a_password_keeps_it_and_says_so(page):
    dialog, warning = page.get_by_role("dialog"), "keeps the protection of wiki.test:http"
    go(page, "/routes")
    button(page, "Add route").first.click()
    field(page, "Host and path").fill("wiki.test:http")
    field(page, "Destinations").fill(UPSTREAM)
    press(page, "Add route")
    expect(dialog).to_contain_text("exists already")
    expect(dialog).not_to_contain_text("is valid")
    field(page, "Host and path").fill("wiki.test:http/api")
    expect(dialog.get_by_text("1 warning to review")).to_be_in_viewport()
    expect(dialog).not_to_contain_text("exists already")
    press(page, "Add route")
    expect(dialog.locator(".review")).to_contain_text(warning)
    finish(page, "Add anyway")
    go(page, "/routes/wiki.test:http%2Fapi%2F")
    expect(page.locator("dl.facts > div", has_text="Protection from")).to_contain_text("wiki.test:http: auth")
    assert send(NODE.http, "GET", "/api/", None, {"Host": "wiki.test"})[0] == 401
    NODE.call("DELETE", "/roo/v1/kv/com.roo.host:wiki.test:http/api/")


def every_row_of_the_field_table_has_a_control(page):
    fields = [it for it in NODE.call("GET", "/roo/v1/fields") if "http" in it["transports"]]
    start_route(page, "all.test", "Password")
    for protection in "Single sign-on", "Allow list", "Named policy":
        switch(page, protection)
    for title in {it["group"] for it in fields} | {"More options"}:
        press(page, title)
    for it in fields:
        if it["kind"] == "switch":
            page.locator(f"[id='{it['path']}']").check()
        elif it["repeated"]:
            page.locator(f"[id='{it['path']}'] > button").click()
    ids = page.locator("dialog [id]").evaluate_all("all => all.map(it => it.id.replace('[0]', ''))")
    assert not {it["path"] for it in fields} - set(ids)
    finish(page, "Cancel")


def an_allow_list_cannot_be_left_empty_and_widening_it_asks(page):
    start_route(page, "office.test:http", "Allow list")
    press(page, "Add route")
    expect(field(page, "Allowed clients")).to_be_focused()
    field(page, "Allowed clients").fill("office")
    expect(field(page, "Allowed clients")).to_have_accessible_description(re.compile('^One entry is "office"'))
    field(page, "Allowed clients").fill("192.0.2.0/24")
    finish(page, "Add route")
    expect_status("office.test", 403)
    button(page, "Edit").click()
    field(page, "Allowed clients").fill("192.0.2.0/24\n127.0.0.0/8")
    save_weaker(page, "may admit clients that allow_clients refuses now")
    expect_status("office.test", 200)


def a_route_gets_single_sign_on_and_keeps_its_secret(page):
    start_route(page, "sso.test:http", "Single sign-on")
    for label, text in ("Issuer", UPSTREAM), ("Client ID", "roo"), ("Client secret", "s3cret"), ("Groups", "A b"):
        field(page, label).fill(text)
    screenshot(page, "sso")
    press(page, "Add route")
    expect(page.get_by_role("dialog").locator(".review")).to_contain_text("single sign-on needs HTTPS")
    finish(page, "Add anyway")
    expect_status("sso.test", 401)
    button(page, "Edit").click()
    field(page, "Groups").fill("A b\nstaff")
    save_weaker(page, "auth.oidc")
    oidc = NODE.call("GET", "/roo/v1/kv/com.roo.host:sso.test:http")["auth"]["oidc"]
    assert oidc["client_secret"] == "s3cret" and oidc["allow"]["groups"] == ["A b", "staff"]


def a_policy_is_added_attached_weakened_detached_and_removed(page):
    go(page, "/policies")
    button(page, "Add policy").click()
    field(page, "Name").fill("staff")
    switch(page, "Allow list")
    field(page, "Allowed clients").fill("192.0.2.0/24")
    switch(page, "Password")
    field(page, "User name").fill("bob")
    page.get_by_placeholder("Password").fill("pw")
    finish(page, "Add policy")
    start_route(page, "team.test:http", "Named policy")
    press(page, "+ staff")
    finish(page, "Add route")
    expect_status("team.test", 403)
    go(page, "/policies")
    expect(row(page, "staff")).to_contain_text("allow_clients")
    screenshot(page, "policies")
    row(page, "staff").click()
    expect(card(page, "Routes")).to_contain_text("team.test")
    expect(button(page, "Remove")).to_be_disabled()
    screenshot(page, "policy")
    button(page, "Edit").click()
    switch(page, "Allow list", False)
    save_weaker(page, "would lose its list of allowed clients")
    expect_status("team.test", 200, "bob:pw")
    go(page, "/routes/team.test:http")
    button(page, "Edit").click()
    switch(page, "Named policy", False)
    save_weaker(page, "would lose basic authentication")
    expect_status("team.test", 200)
    go(page, "/policies/staff")
    button(page, "Remove").click()
    finish(page, "Remove")
    until("the policy is gone", lambda: NODE.call("GET", "/roo/v1/policies") == [])


def a_route_that_a_policy_would_close_is_not_called_less_protected(page):
    users = ["bob:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="]
    NODE.call("PUT", "/roo/v1/policies/all", {"hosts": ["own.test"], "auth": {"basic": users}})
    start_route(page, "own.test:http", "Password")
    field(page, "User name").fill("ann")
    page.get_by_placeholder("Password").fill("pw")
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("A route would be closed")
    press(page, "Add route")
    expect(dialog.get_by_role("alert")).to_contain_text("This route would be closed")
    expect(dialog).not_to_contain_text("weakens")
    finish(page, "Add anyway")
    expect_status("own.test", 503)
    NODE.call("DELETE", "/roo/v1/kv/com.roo.host:own.test:http")
    NODE.call("DELETE", "/roo/v1/policies/all")


def a_site_is_rolled_back_and_removed(page):
    (DIRECTORY / "public").mkdir()
    for text in "first", "second":
        (DIRECTORY / "public/index.html").write_text(text)
        command = [SETUP["roo"], "site", "publish", "docs", DIRECTORY / "public"]
        subprocess.run(command, env={"ROO_ADDR": NODE.api, "ROO_TOKEN": NODE.token}, check=True)
    NODE.route("docs.test:http", "site:docs")
    until("the site is served", lambda: visit("docs.test") == (200, "second"))
    go(page, "/sites")
    address = f"http://docs.test:{NODE.http.rpartition(':')[2]}/"
    expect(card(page, "docs").get_by_role("link", name="Open")).to_have_attribute("href", address)
    screenshot(page, "sites")
    button(card(page, "docs"), "Roll back").click()
    finish(page, "Roll back")
    until("the first version is served", lambda: visit("docs.test") == (200, "first"))
    button(card(page, "docs"), "Remove").click()
    finish(page, "Remove")
    expect_status("docs.test", 503)


def a_certificate_is_uploaded(page):
    chain, key = DIRECTORY / "chain.pem", DIRECTORY / "key.pem"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own.test -days 90"
    names = ["-addext", "subjectAltName=DNS:own.test", "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run([*command.split(), *names, "-out", chain, "-keyout", key], check=True, capture_output=True)
    go(page, "/certificates")
    button(page, "Upload certificate").click()
    field(page, "Certificate chain file").set_input_files(chain)
    expect(field(page, "Certificate chain")).to_have_value(chain.read_text())
    field(page, "Private key").fill("no key")
    press(page, "Upload")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("key")
    screenshot(page, "certificate")
    field(page, "Private key").fill(key.read_text())
    finish(page, "Upload")
    NODE.route("own.test:https", UPSTREAM)

    uploaded = ssl.PEM_cert_to_DER_cert(chain.read_text())
    until("the certificate is served", lambda: visit_https("own.test") == (200, uploaded))


def a_customer_domain_is_added_filtered_and_removed(page):
    NODE.route("gone.test:https", UPSTREAM)
    NODE.call("PUT", "/roo/v1/domains/orphan.test", {"route": "gone.test"})
    NODE.call("DELETE", "/roo/v1/kv/com.roo.host:gone.test:https")
    go(page, "/domains")
    button(page, "Add domain").click()
    field(page, "Domain").fill("customer.test")
    field(page, "Route").fill("absent.test")
    press(page, "Add domain")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("no HTTPS route for absent.test")
    field(page, "Route").fill("own.test")
    finish(page, "Add domain")
    expect(row(page, "customer.test")).to_contain_text("Ready")
    until("the domain is served", lambda: visit_https("customer.test")[0] == 200)
    screenshot(page, "domains")
    button(page, "Add domain").click()
    field(page, "Domain").fill("orphan.test")
    field(page, "Route").fill("own.test")
    press(page, "Add domain")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("belongs to gone.test")
    finish(page, "Cancel")
    button(page, "Failed").click()
    expect(page.locator("tbody tr")).to_have_text([re.compile("orphan.test.*does not exist")])
    button(page, "All").click()
    button(page, "Remove customer.test").click()
    finish(page, "Remove")
    until("the domain is not served", lambda: visit_https("customer.test")[0] != 200)


def a_phone_reaches_every_page_by_the_menu(page):
    page.set_viewport_size({"width": 390, "height": 800})
    for title in "Policies", "Sites", "Domains", "Tokens":
        button(page, "Menu").click()
        screenshot(page, "menu")
        page.get_by_role("link", name=title, exact=True).click()
        expect(page.get_by_role("heading", level=1)).to_have_text(re.compile(title, re.IGNORECASE))
        assert page.evaluate("document.documentElement.scrollWidth") <= 390, title
    button(page, "Menu").click()
    for title in "Advanced", "Keys":
        page.get_by_role("link", name=title, exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Keys")
    start_route(page, "phone.test", "Single sign-on")
    assert page.get_by_role("dialog").evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth")
    finish(page, "Cancel")
    page.set_viewport_size({"width": 1280, "height": 720})


def a_token_is_shown_once_limits_the_pages_and_is_revoked(page):
    go(page, "/tokens")
    button(page, "Create token").click()
    field(page, "Name").fill("team")
    field(page, "May read").fill("com.roo.host:\ncom.roo.policy:")
    field(page, "May write").fill("team.test")
    expect(page.get_by_role("dialog")).to_contain_text("enter it under Hosts")
    field(page, "Hosts").fill("*.preview.test")
    field(page, "May write").fill("com.roo.host:team.")
    screenshot(page, "token")
    press(page, "Create")
    token = field(page, "New token").input_value()
    finish(page, "Done")
    expect(row(page, "team")).to_contain_text("write com.roo.host:team.")
    expect(row(page, "team")).to_contain_text("host *.preview.test")
    assert token not in page.content()
    screenshot(page, "tokens")

    def status():
        return send(NODE.api, "GET", "/roo/v1/session", None, {"Authorization": f"Bearer {token}"})[0]

    until("the node knows the token", lambda: status() == 200)
    other = page.context.browser.new_page()
    serve_source_files(other)
    other.goto(NODE.url)
    log_in(other, token)
    expect(other.get_by_role("link", name="Tokens")).to_have_count(0)
    for title, action in ("Policies", "Add policy"), ("Certificates", "Upload certificate"):
        go(other, f"/{title.lower()}")
        expect(other.get_by_role("heading", level=1)).to_have_text(title)
        expect(button(other, action)).to_have_count(0)
    go(other, "/sites")
    expect(other.get_by_role("main")).to_contain_text("No sites in your token's scope")
    other.close()
    button(page, "Revoke team").click()
    finish(page, "Revoke")
    until("the token is refused", lambda: status() == 403)


run(
    a_route_gets_a_password,
    an_edit_shows_errors_in_place_and_keeps_the_password,
    a_path_below_a_password_keeps_it_and_says_so,
    every_row_of_the_field_table_has_a_control,
    an_allow_list_cannot_be_left_empty_and_widening_it_asks,
    a_route_gets_single_sign_on_and_keeps_its_secret,
    a_policy_is_added_attached_weakened_detached_and_removed,
    a_route_that_a_policy_would_close_is_not_called_less_protected,
    a_site_is_rolled_back_and_removed,
    a_certificate_is_uploaded,
    a_customer_domain_is_added_filtered_and_removed,
    a_phone_reaches_every_page_by_the_menu,
    a_token_is_shown_once_limits_the_pages_and_is_revoked,
)
