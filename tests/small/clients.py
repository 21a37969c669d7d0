"""The clients. Each function makes one visit; `pause` is the time between two pieces of a slow client."""

import asyncio
import random
import re
import socket
import ssl
from contextlib import asynccontextmanager, suppress

import phones
from aioquic.asyncio import QuicConnectionProtocol, connect
from aioquic.h3.connection import H3_ALPN, H3Connection
from aioquic.h3.events import HeadersReceived
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.events import ConnectionTerminated, StreamReset
from application import CLIENT_FRAME, PIECE, SERVER_FRAME
from phones import Cut, Refused

HTTPS_PORT = 8443
PICTURES = 500
READ_AHEAD_BYTES = 32_768
# Twice the time for which Roo lets a large transfer wait for memory.
SILENCE_SECONDS = 60
TLS = ssl.create_default_context()
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


@asynccontextmanager
async def request(address, host, line, headers):
    # A large receive buffer would hide a slow client from Roo. A buffer that shrinks after `connect` drops packets,
    # and the retransmission timer can then stop the transfer for over 10 s.
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, len(PIECE))
    connection.setblocking(False)
    await asyncio.get_running_loop().sock_connect(connection, (address, HTTPS_PORT))

    reader, writer = await asyncio.open_connection(sock=connection, ssl=TLS, server_hostname=host)
    # By default asyncio reads 256 KiB ahead. On a busy event loop, Roo could then count a slow client as stopped.
    writer.transport.set_read_buffer_limits(high=READ_AHEAD_BYTES)
    try:
        writer.write("\r\n".join([f"{line} HTTP/1.1", f"Host: {host}", *headers, "", ""]).encode())
        yield reader, writer
    finally:
        writer.transport.abort()


async def expect(reader, status):
    head = await reader.readuntil(b"\r\n\r\n")
    if int(head.split()[1]) != status:
        raise Refused(head.decode())
    return head


async def get(address, host, path, pause):
    codings = random.choice(["gzip, br", "gzip, br, zstd"])
    headers = ["Connection: close", f"Accept-Encoding: {codings}"]
    async with request(address, host, f"GET {path}", headers) as (reader, _):
        length = re.search(rb"content-length: (\d+)", (await expect(reader, 200)).lower())
        received = 0
        end = b""
        while piece := await reader.read(len(PIECE)):
            received += len(piece)
            end = (end + piece)[-5:]
            await asyncio.sleep(pause)

        if not (received == int(length[1]) if length else end == b"0\r\n\r\n"):
            raise Cut(f"{path} ended after {received} bytes")


async def page(address, pause):
    await get(address, "app.localhost", "/slow-page" if pause else "/page", pause)


async def page_load(address, pause):
    """The 30 images of a page, on one HTTP/2 connection."""
    await phones.visit((address, HTTPS_PORT), "app.localhost", "/image", 30, len(PIECE) / pause if pause else 1e9)


async def cached_page(address, pause):
    await get(address, "cache.localhost", f"/page?{random.randrange(300)}", pause)


async def download(address, pause):
    await get(address, "app.localhost", "/download", pause)


async def file(address, pause):
    await get(address, "files.localhost", "/video.mp4" if pause else f"/{random.randrange(PICTURES)}.jpg", pause)


async def upload(address, pause):
    pieces = 32
    headers = [f"Content-Length: {pieces * len(PIECE)}"]
    async with request(address, "app.localhost", "POST /upload", headers) as (reader, writer):
        response = asyncio.ensure_future(expect(reader, 200))
        try:
            # After a 503, Roo stops reading.
            with suppress(OSError):
                for _ in range(pieces):
                    if not response.done():
                        writer.write(PIECE)
                        await writer.drain()
                        await asyncio.sleep(pause)
            await response
        finally:
            response.cancel()


async def websocket(address, pause):
    frames = 32
    headers = [
        "Connection: Upgrade",
        "Upgrade: websocket",
        "Sec-WebSocket-Version: 13",
        f"Sec-WebSocket-Key: {'A' * 22}==",
    ]
    async with request(address, "app.localhost", "GET /socket", headers) as (reader, writer):
        await expect(reader, 101)
        writer.write(CLIENT_FRAME * frames)
        for _ in range(frames):
            await reader.readexactly(len(SERVER_FRAME))
            await asyncio.sleep(pause)


class Http3Client(QuicConnectionProtocol):
    """Makes one request. A slow one gets each datagram late, as over a long link."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.http = H3Connection(self._quic)
        self.delay = 0
        self.events = asyncio.Queue()

    def datagram_received(self, data, addr):
        asyncio.get_running_loop().call_later(self.delay, super().datagram_received, data, addr)

    def quic_event_received(self, event):
        if isinstance(event, ConnectionTerminated | StreamReset):
            self.events.put_nowait(event)
        for received in self.http.handle_event(event):
            self.events.put_nowait(received)

    async def get(self, path):
        target = [(b":method", b"GET"), (b":scheme", b"https"), (b":authority", b"app.localhost"), (b":path", path)]
        self.http.send_headers(0, [*target, (b"accept-encoding", b"gzip, br")], end_stream=True)
        self.transmit()

        # The whole response has no deadline, because its speed depends on how busy the clients' event loop is.
        while True:
            event = await asyncio.wait_for(self.events.get(), SILENCE_SECONDS)
            if isinstance(event, ConnectionTerminated | StreamReset):
                raise Cut(event)
            if isinstance(event, HeadersReceived) and (b":status", b"200") not in event.headers:
                raise Refused(event.headers)
            if event.stream_ended:
                return


async def http3(address, pause):
    configuration = QuicConfiguration(alpn_protocols=H3_ALPN, server_name="app.localhost", verify_mode=ssl.CERT_NONE)
    async with connect(address, HTTPS_PORT, configuration=configuration, create_protocol=Http3Client) as client:
        assert isinstance(client, Http3Client)
        client.delay = pause
        await client.get(b"/page")
