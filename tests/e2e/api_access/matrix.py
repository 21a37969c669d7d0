"""`matrix.py API ROOT_TOKEN with-secret|without-secret AUDIT_LOG`: tries every route as every kind of caller."""

import http.client
import json
import os
import re
import sys
from dataclasses import dataclass
from pathlib import Path

import routes
from client import CLOSE, HANDSHAKE, TEXT, Api, Exchange, bearer, until
from routes import SEGMENTS, TABLE, WATCH_SOCKETS, Need

POLICY_VIOLATION = 1008
# What a caller of the kind "in scope" may read and write.
BANK = [
    "bank/",
    "p:e:bank:",
    "com.roo.host:bank.",
    "com.roo.policy:bank",
    "com.roo.site:bank:",
    "com.roo.service:bank:",
    "com.roo.registry.host:",
]
SHOP = ["shop/", "com.roo.host:shop.", "com.roo.service:shop:"]


@dataclass
class Caller:
    """`who` is its name in the audit log, and `-` if it is not accepted. `reads` and `writes` are about `bank`."""

    kind: str
    who: str
    headers: dict
    reads: bool = False
    writes: bool = False
    writes_something: bool = False
    is_admin: bool = False
    exports: bool = False

    def may(self, row, is_locked):
        if row.need is Need.NOTHING or (row.need is Need.UNLOCKED and not is_locked):
            return True
        if self.who == "-" or (row.is_socket and "Cookie" in self.headers):
            return False
        return {
            Need.ANY_TOKEN: self.is_admin or self.who != "open",
            Need.LISTED: self.reads or not is_locked,
            Need.READ: self.reads,
            Need.WRITE: self.writes,
            Need.WRITE_SOMETHING: self.writes or self.writes_something,
            Need.ADMIN: self.is_admin,
            Need.ADMIN_TOKEN: self.is_admin and self.who != "open",
            Need.EXPORT: self.exports,
        }.get(row.need, True)


class Matrix:
    def __init__(self, api, has_secret, audit_log):
        self.api, self.has_secret, self.audit_log = api, has_secret, Path(audit_log)
        self.faults, self.audited, self.lease = [], {}, None
        self.tokens = {
            "revoked": api.add_token("revoked", admin=True),
            "reader": api.add_token("reader", read=[""]),
            "inside": api.add_token("inside", read=BANK, write=BANK),
            "outside": api.add_token("outside", read=SHOP, write=SHOP),
            "admin": api.add_token("admin", admin=True),
            "exporter": api.add_token("exporter", export=True),
        }
        api.revoke("revoked", self.tokens["revoked"])

    def callers(self, is_locked):
        everything = {"reads": True, "writes": True, "is_admin": True}
        anonymous = {"reads": True} if self.has_secret else everything
        token = {name: bearer(token) for name, token in self.tokens.items()}
        session = {name: self.api.log_in(self.tokens[name]) for name in ["outside", "admin"]}
        return [
            Caller("no token", "-", {}) if is_locked else Caller("no token", "open", {}, **anonymous),
            Caller("no token, forwarded", "-", {"X-Forwarded-For": "192.0.2.1"}),
            Caller("wrong token", "-", bearer("wrong")),
            Caller("revoked token", "-", token["revoked"]),
            Caller("read-only token", "reader", token["reader"], reads=True),
            Caller("token in scope", "inside", token["inside"], reads=True, writes=True),
            Caller("token out of scope", "outside", token["outside"], writes_something=True),
            Caller("export token", "exporter", token["exporter"], exports=True),
            Caller("admin token", "admin", token["admin"], **everything),
            Caller("root token", "root", bearer(self.api.root), **everything),
            Caller("session out of scope", "outside", session["outside"], writes_something=True),
            Caller("admin session", "admin", session["admin"], **everything),
        ]

    def seed(self):
        """Writes what belongs to `bank`."""
        call = self.api.call
        call("PUT", f"/roo/v1/kv/com.roo.host:{routes.RULE}", routes.ROUTE)
        call("PUT", "/roo/v1/policies/bank", {"compress": True})
        call("PUT", "/roo/v1/sites/bank", routes.MANIFEST)
        call("PUT", "/roo/v1/services/bank/bank", routes.INSTANCE)
        call("PUT", "/roo/v1/perm", routes.PERMISSIONS)
        call("POST", "/v1/labels", routes.LABELS)
        call("PUT", f"/roo/v1/pauses/{routes.RULE}")
        self.seed_domain()
        self.seed_lease()

    def seed_domain(self):
        self.api.call("PUT", f"/roo/v1/domains/{SEGMENTS['domains']}", {"route": routes.RULE})

    def seed_lease(self):
        self.lease = json.loads(self.api.call("POST", "/roo/v1/leases", {"ttl": "1h"}))["id"]
        self.api.call("PUT", f"/roo/v1/kv/bank/key?lease={self.lease}", "value")

    def open(self, route, row, headers):
        method, path = route.split()
        values = {**SEGMENTS, "leases": self.lease}
        path = re.sub(r"(?<=/)([\w-]+)/\{\w+\}", lambda found: f"{found[1]}/{values.get(found[1], 'bank')}", path)
        target = f"{path.replace('{instance}', 'bank')}?{row.query}".rstrip("?")
        headers = {**headers, **(HANDSHAKE if row.is_socket else {})}
        if path == "/roo/v1/session":
            headers.setdefault("X-Roo-CSRF", "1")
        return Exchange(self.api.address, method, target, headers, row.body)

    def check_table(self):
        paths = json.loads(self.api.call("GET", "/roo/v1/openapi.json"))["paths"]
        served = {f"{method.upper()} {path}" for path, item in paths.items() for method in set(item) - {"parameters"}}
        self.faults += [f"{route} is missing from routes.py" for route in sorted(served - set(TABLE))]
        self.faults += [f"{route} is not served" for route in sorted(set(TABLE) - served)]
        for route in served & set(TABLE):
            method, path = route.split()
            is_socket = "101" in paths[path][method.lower()]["responses"]
            if is_socket != (TABLE[route].is_socket or route in WATCH_SOCKETS):
                self.faults.append(f"{route}: routes.py is wrong about whether it is a WebSocket")

    def check_routes(self, is_locked):
        self.api.set_lock(is_locked)
        self.seed()
        callers = self.callers(is_locked)
        for route, row in [*TABLE.items(), *WATCH_SOCKETS.items()]:
            for caller in callers:
                # It would replace the process.
                if route == "POST /roo/v1/upgrade" and caller.is_admin:
                    continue
                self.check_route(route, row, caller, is_locked)
                if route.endswith("/api-lock"):
                    self.api.set_lock(is_locked)
                elif route == "DELETE /roo/v1/domains/{name}":
                    self.seed_domain()
                elif route == "DELETE /roo/v1/leases/{id}":
                    self.seed_lease()
            if route == "DELETE /roo/v1/session":
                callers = self.callers(is_locked)
            elif route.startswith("DELETE") and row.need is Need.WRITE:
                self.seed()

    def check_route(self, route, row, caller, is_locked):
        place = f"{'locked' if is_locked else 'unlocked'}, {route}{' (socket)' * row.is_socket}, {caller.kind}"
        exchange = self.open(route, row, caller.headers)
        status, text = exchange.status, current_entries(exchange) if exchange.status == 101 else exchange.text()
        is_allowed = status == 101 if row.is_socket else status < 500 and status not in (401, 403, 405, 429)
        if not (is_allowed if caller.may(row, is_locked) else status in (401, 403)):
            self.faults.append(f"{place}: {status} {text[:200]}")
        text = text.replace('"query":"bank/"', "")
        is_filtered = row.need in (Need.ANY, Need.ANY_TOKEN) or (row.need is Need.SUMMARY and is_locked)
        if is_filtered and is_allowed and not caller.reads and ("bank" in text or self.lease in text):
            self.faults.append(f"{place}: the response names what is outside its scope: {text[:200]}")
        is_write = route.split()[0] not in ("GET", "OPTIONS") or row.need is Need.EXPORT
        is_checked = row.need is not Need.NOTHING and (row.need is not Need.UNLOCKED or is_locked)
        is_registration = route == "GET /etcd/register" and is_allowed
        if is_checked and (is_write or is_registration or caller.kind in ("wrong token", "revoked token")):
            self.audited[exchange.source] = (place, caller.who)

    def check_audit_log(self):
        self.api.call("PUT", "/roo/v1/kv/last-line", "value")
        until("the audit log is complete", lambda: re.search(r"last-line.*\n", self.audit_log.read_text()))
        lines = map(json.loads, self.audit_log.read_text().split("\n")[:-1])
        names = {line["remote"].partition(":")[0]: line["who"] for line in lines}
        for source, (place, who) in self.audited.items():
            if names.get(source) != who:
                self.faults.append(f"{place}: the audit log has {names.get(source)} instead of {who}")

    def check_revocation(self):
        """Every kind of connection ends with its token, with its session, and without either when the API is locked."""
        streams = [(route, row) for route, row in TABLE.items() if row.is_socket or route in WATCH_SOCKETS]
        streams += WATCH_SOCKETS.items()
        self.api.set_lock(False)
        token = self.api.add_token("temporary", admin=True)
        session = self.api.log_in(self.tokens["admin"])
        anonymous, *_ = self.callers(False)
        for caller, revoke in [
            (Caller("token", "temporary", bearer(token), True, True), lambda: self.api.revoke("temporary", token)),
            (
                Caller("session", "admin", session, True, True),
                lambda: Exchange(self.api.address, "DELETE", "/roo/v1/session", session).text(),
            ),
            (anonymous, lambda: self.api.set_lock(True)),
        ]:
            allowed = [(route, row) for route, row in streams if caller.may(row, False)]
            opened = [(route, self.open(route, row, caller.headers)) for route, row in allowed]
            revoke()
            for route, exchange in opened:
                if not ends_as_denied(route, exchange):
                    self.faults.append(f"{route}, {caller.kind}: the connection did not end for lack of rights")
                exchange.close()

    def check_download(self):
        for number in range(16):
            self.api.call("PUT", f"/roo/v1/kv/large/{number}", os.urandom(1 << 20))
        token = self.api.add_token("backup", admin=True)
        backup = Exchange(self.api.address, "GET", "/roo/v1/backup", bearer(token))
        self.api.revoke("backup", token)
        try:
            backup.text()
            self.faults.append("a backup was sent completely after its token was revoked")
        except (http.client.IncompleteRead, ConnectionResetError):
            pass


def current_entries(socket):
    """What a watch or an agent is sent before it is in sync. Closes the connection."""
    text = ""
    while socket.target.startswith("/roo/v1/") and "synced" not in text:
        text += socket.receive()[1].decode()
    socket.close()
    return text


def ends_as_denied(route, exchange):
    if exchange.status != 101:
        return exchange.status == 200 and b"event: denied" in exchange.response.read()
    if route == "GET /roo/v1/agent":
        exchange.send(TEXT, b'"ping"')
    last = b""
    while (received := exchange.receive())[0] != CLOSE:
        last = received[1]
    return b'"denied"' in last or int.from_bytes(received[1][:2]) == POLICY_VIOLATION


def main(address, root, secret, audit_log):
    matrix = Matrix(Api(address, root), secret == "with-secret", audit_log)
    try:
        matrix.check_table()
        matrix.check_routes(is_locked=False)
        matrix.check_routes(is_locked=True)
        matrix.check_audit_log()
        matrix.check_revocation()
        if matrix.has_secret:
            matrix.check_download()
    finally:
        print(*matrix.faults, sep="\n")
    sys.exit(1 if matrix.faults else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
