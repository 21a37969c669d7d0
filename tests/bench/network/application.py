"""The upstream: serves the pages and transfers, and receives the browser's report."""

import contextlib
import json
import queue
import threading
import time
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any

import pages
from network import Network

FILES = pages.generate()
BLOCK = pages.noise(1 << 16)
# /bytes/N and /video/N have N bytes. /wait/N waits N seconds before it reads the request's body and responds.
LARGE_TYPES = {"/bytes": "application/octet-stream", "/video": "video/mp4"}


class Application(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256

    def __init__(self, network: Network, address: str = "127.0.0.1") -> None:
        super().__init__((address, 0), Handler)
        self.address = f"{address}:{self.server_address[1]}"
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
        path = self.path.partition("?")[0].removeprefix("/far")
        folder, _, number = path.rpartition("/")
        if folder == "/wait":
            time.sleep(float(number))
            self.send_head("application/json", 0)
        elif folder in LARGE_TYPES:
            size = int(number)
            self.send_head(LARGE_TYPES[folder], size)
            for sent in range(0, size, len(BLOCK)):
                self.wfile.write(BLOCK[: size - sent])
        elif file := FILES.get(path):
            self.send_head(file.content_type, len(file.body))
            self.wfile.write(file.body)
        else:
            self.send_error(404)

    def do_POST(self) -> None:
        if self.path.startswith("/wait/"):
            time.sleep(float(self.path.removeprefix("/wait/")))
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
