"""What the Python tests share: waiting, ports, HTTP requests, and a client for a node."""

import contextlib
import http.client
import json
import os
import socket
import time
from urllib.parse import quote

PATIENCE = 120

# Above the ports of `src/ports.rs`, and below Linux's ephemeral range, which begins at 32768.
PORTS = range(30_000, 32_768)
# Each process starts at another place in the range.
PORT_OFFSET = os.getpid() * 7919 % len(PORTS)
UNUSED_PORTS = iter([*PORTS[PORT_OFFSET:], *PORTS[:PORT_OFFSET]])


class Stuck(AssertionError):
    """A condition that a test waits for has not come true."""


def until(what, condition, seconds=PATIENCE, retried=(OSError, http.client.HTTPException)):
    """Returns the first true result of `condition`. The exceptions in `retried` count as false."""
    deadline, pause, error = time.monotonic() + seconds, 0.02, None
    while True:
        try:
            if result := condition():
                return result
        except retried as failure:
            error = failure
        if time.monotonic() >= deadline:
            raise Stuck(f"timed out waiting until {what}") from error
        time.sleep(pause)
        pause = min(1.5 * pause, 0.1)


def free_port():
    """A port on 127.0.0.1 for a server that starts later, or that restarts.

    A port from `bind(0)` is ephemeral: while the server is down, the kernel may give that port to a client's socket.
    """
    for port in UNUSED_PORTS:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise Stuck(f"no port in {PORTS} is free")


def exchange(address, method, target, body=None, headers=None, source=None, timeout=PATIENCE):
    """The response and its body. That of an upgrade or an event stream is not read."""
    connection = http.client.HTTPConnection(address, timeout=timeout, source_address=source and (source, 0))
    with contextlib.closing(connection):
        connection.request(method, target, body.encode() if isinstance(body, str) else body, headers or {})
        response = connection.getresponse()
        is_endless = response.status == 101 or response.getheader("content-type") == "text/event-stream"
        return response, b"" if is_endless else response.read()


def send(*arguments, **options):
    """As `exchange`, but returns the status and the text."""
    response, body = exchange(*arguments, **options)
    return response.status, body.decode()


class Node:
    """A node's API and its HTTP listener. Addresses are `host:port`."""

    def __init__(self, api, http, token, **more):
        self.api, self.http, self.token, self.url = api, http, token, f"http://{api}/"
        self.authorization = {"Authorization": f"Bearer {token}"} if token else {}
        vars(self).update(more)

    def call(self, method, path, body=None):
        """The API's response to a call that must succeed. If the node asks for a confirmation, this gives it."""
        body = json.dumps(body) if isinstance(body, dict) else body
        status, text = send(self.api, method, path, body, self.authorization)
        if status == 409 and "`?confirm=true`" in text:
            confirmed = f"{path}{'&' if '?' in path else '?'}confirm=true"
            status, text = send(self.api, method, confirmed, body, self.authorization)
        assert status < 300, f"{method} {path}: {status} {text}"
        return json.loads(text) if text.startswith(("{", "[")) else text

    def get(self, path):
        """The JSON of a response, also of an error."""
        return json.loads(send(self.api, "GET", path, None, self.authorization)[1])

    def put(self, key, value):
        return self.call("PUT", f"/roo/v1/kv/{quote(key, safe='')}", value)

    def route(self, rule, document):
        return self.put(f"com.roo.host:{rule}", document)

    def is_ready(self):
        return send(self.api, "GET", "/readyz")[0] == 200

    def visit(self, host):
        """The status of a request through the proxy."""
        return send(self.http, "GET", "/", None, {"Host": host})[0]
