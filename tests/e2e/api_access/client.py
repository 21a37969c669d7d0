"""Requests, event streams and WebSockets to a node's API. Each comes from a loopback address of its own, so that
it can be found in the audit log and no limit per address applies."""

import http.client
import itertools
import json
import socket
import struct
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
from roo_tests import PATIENCE, until

HANDSHAKE = {
    "Connection": "upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
}
TEXT, CLOSE, PING, PONG = 1, 8, 9, 10
SOURCES = (f"127.1.{high}.{low}" for high, low in itertools.product(range(256), range(1, 255)))


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


class Exchange:
    """A request and the head of its response."""

    def __init__(self, address, method, target, headers, body=None):
        self.source, self.target = next(SOURCES), target
        self.connection = http.client.HTTPConnection(address, timeout=PATIENCE, source_address=(self.source, 0))
        if isinstance(body, (dict, list)):
            body = json.dumps(body)
        self.connection.request(method, target, body, headers)
        self.socket = self.connection.sock
        self.response = self.connection.getresponse()
        self.status = self.response.status

    def text(self):
        """The body, or of an event stream the current entries. Closes the connection."""
        if self.response.getheader("content-type") == "text/event-stream":
            body = b"".join(itertools.takewhile(lambda line: b"synced" not in line, self.response))
        else:
            body = self.response.read()
        self.close()
        return body.decode(errors="replace")

    def close(self):
        self.response.close()
        self.connection.close()

    def send(self, opcode, payload):
        self.socket.sendall(frame(opcode, payload))

    def receive(self):
        """The next WebSocket frame other than a ping."""
        while True:
            first, length = self.response.fp.read(2)
            if length > 125:
                length = int.from_bytes(self.response.fp.read(2 if length == 126 else 8))
            opcode, payload = first & 15, self.response.fp.read(length)
            if opcode != PING:
                return opcode, payload
            self.send(PONG, payload)

    def stalls(self, data, bytes_max):
        """Whether the node stops reading or closes before it has taken `bytes_max` of `data` over and over."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        self.socket.settimeout(2)
        try:
            for _ in range(bytes_max // len(data)):
                self.socket.sendall(data)
        except OSError:
            return True
        return False


def frame(opcode, payload):
    length = bytes([0x80 | len(payload)]) if len(payload) < 126 else b"\xff" + struct.pack(">Q", len(payload))
    return bytes([0x80 | opcode]) + length + bytes(4) + payload


class Api:
    def __init__(self, address, root):
        self.address, self.root = address, root

    def call(self, method, target, body=None):
        """A request with the root token that must succeed."""
        exchange = Exchange(self.address, method, target, bearer(self.root), body)
        text = exchange.text()
        assert exchange.status < 300, f"{method} {target}: {exchange.status} {text}"
        return text

    def accepts(self, headers):
        exchange = Exchange(self.address, "GET", "/roo/v1/session", headers)
        exchange.close()
        return exchange.status == 200

    def add_token(self, name, **grant):
        token = json.loads(self.call("POST", "/roo/v1/tokens", {"name": name, **grant}))["token"]
        until(f"the token {name} is known", lambda: self.accepts(bearer(token)))
        return token

    def revoke(self, name, token):
        self.call("DELETE", f"/roo/v1/tokens/{name}")
        until(f"the token {name} is revoked", lambda: not self.accepts(bearer(token)))

    def log_in(self, token):
        """The headers of a new dashboard session."""
        csrf = {"X-Roo-CSRF": "1"}
        exchange = Exchange(self.address, "POST", "/roo/v1/session", csrf, {"token": token})
        assert exchange.status == 200, exchange.text()
        exchange.close()
        secret = exchange.response.getheader("x-roo-csrf")
        return {"Cookie": exchange.response.getheader("set-cookie").partition(";")[0], "X-Roo-CSRF": secret}

    def set_lock(self, is_locked):
        self.call("PUT" if is_locked else "DELETE", "/roo/v1/api-lock")
