"""The ordinary traffic of compare.py. Each visit returns its seconds, which are TIMEOUT_SECONDS if it was cut short."""

import asyncio
import contextlib
import socket
import ssl
import subprocess
import time
from typing import Any

from aioquic.asyncio import QuicConnectionProtocol, connect
from aioquic.h3.connection import H3_ALPN, H3Connection
from aioquic.h3.events import HeadersReceived
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.events import QuicEvent
from network import HOST, SERVER, Network

MB = 1_000_000
TIMEOUT_SECONDS = 8


def curl(network: Network, path: str, *options: str) -> float:
    command = ["curl", "--no-progress-meter", "--fail", "--fail-early", "--parallel", "--noproxy", "*"]
    command += ["--cacert", f"{network.assets}/ca.pem", "--resolve", f"{HOST}:443:{SERVER}"]
    command += [*options, f"https://{HOST}{path}"]

    began = time.monotonic()
    with contextlib.suppress(subprocess.TimeoutExpired):
        subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, timeout=TIMEOUT_SECONDS, check=True)
    return time.monotonic() - began


def page(network: Network) -> float:
    return curl(network, "/{gallery,style.css,blocking.js}") + curl(network, "/[0-29].png")


def api_calls(network: Network) -> float:
    return curl(network, "/wait/0.3?[1-30]", "--header", "Priority: u=1, i")


def upload(network: Network, protocol: str, size: int, wait_seconds: float) -> float:
    """The application begins to read after `wait_seconds`."""
    body = network.directory / "upload"
    body.write_bytes(bytes(size))
    options = [f"--{protocol}", "--header", "Expect:", "--header", "Content-Type: video/mp4"]
    return curl(network, f"/wait/{wait_seconds}", *options, "--data-binary", f"@{body}")


def open_download(network: Network, path: str) -> ssl.SSLSocket:
    """Requests an endless video by HTTP/1.1."""
    tls = ssl.create_default_context(cafile=network.assets / "ca.pem")
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    connection = tls.wrap_socket(socket.create_connection((SERVER, 443), 60), server_hostname=HOST)
    connection.sendall(f"GET {path}/{1 << 40} HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode())
    return connection


def read(connection: ssl.SSLSocket, size: int) -> float:
    began = time.monotonic()
    while size > 0 and time.monotonic() < began + TIMEOUT_SECONDS:
        piece = connection.recv(size)
        if not piece:
            raise ConnectionError("the download was cut")
        size -= len(piece)
    return time.monotonic() - began


def download(network: Network, path: str, size: int) -> float:
    with open_download(network, path) as connection:
        return read(connection, size)


def download_after_pause(network: Network, path: str, size: int) -> float:
    """As a player with a full buffer, the client reads very little for 3 s. Only the time after that counts."""
    with open_download(network, path) as connection:
        for _ in range(30):
            read(connection, 16_000)
            time.sleep(0.1)
        return read(connection, size)


class Http3Client(QuicConnectionProtocol):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.http = H3Connection(self._quic)
        self.statuses: asyncio.Queue[bytes] = asyncio.Queue()

    def quic_event_received(self, event: QuicEvent) -> None:
        for received in self.http.handle_event(event):
            if isinstance(received, HeadersReceived):
                self.statuses.put_nowait(dict(received.headers)[b":status"])

    def send(self, method: bytes, path: bytes, body: bytes) -> None:
        stream = self._quic.get_next_available_stream_id()
        target = [(b":method", method), (b":scheme", b"https"), (b":authority", HOST.encode()), (b":path", path)]
        self.http.send_headers(stream, [*target, (b"content-length", b"%d" % len(body))])
        self.http.send_data(stream, body, end_stream=True)
        self.transmit()


async def call_beside_http3_upload() -> float:
    """An API call on a connection whose upload waits for the application."""
    configuration = QuicConfiguration(alpn_protocols=H3_ALPN, server_name=HOST, verify_mode=ssl.CERT_NONE)
    async with connect(SERVER, 443, configuration=configuration, create_protocol=Http3Client) as client:
        assert isinstance(client, Http3Client)
        client.send(b"POST", b"/wait/20", bytes(2 * MB))
        await asyncio.sleep(2)

        began = time.monotonic()
        client.send(b"GET", b"/wait/0.3", b"")
        with contextlib.suppress(TimeoutError):
            status = await asyncio.wait_for(client.statuses.get(), TIMEOUT_SECONDS)
            if status != b"200":
                raise ConnectionError(f"status {status.decode()}")
        return time.monotonic() - began
