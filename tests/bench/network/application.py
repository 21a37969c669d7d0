"""The upstream: serves the pages and transfers, and receives the browser's report."""

import contextlib
import json
import queue
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any

import pages
from network import Network

FILES = pages.generate()
BLOCK = pages.noise(1 << 16)


class Application(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256

    def __init__(self, network: Network) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.reports: queue.Queue[dict[str, Any]] = queue.Queue()

        threading.Thread(target=self.serve_forever, args=[0.1], daemon=True).start()
        network.callback(self.server_close)
        network.callback(self.shutdown)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Application

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        if path.startswith("/bytes/"):
            size = int(path.removeprefix("/bytes/"))
            self.send_head("application/octet-stream", size)
            for sent in range(0, size, len(BLOCK)):
                self.wfile.write(BLOCK[: size - sent])
        elif file := FILES.get(path):
            self.send_head(file.content_type, len(file.body))
            self.wfile.write(file.body)
        else:
            self.send_error(404)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/report":
            self.server.reports.put(json.loads(body))
        self.send_head("text/plain", 0)

    def send_head(self, content_type: str, size: int) -> None:
        self.send_response_only(200)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(size))
        self.send_header("Cache-Control", "no-store, no-transform")
        self.end_headers()
