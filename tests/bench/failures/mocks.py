"""Instances with faults that gunicorn cannot be made to have, and a DNS server."""

import asyncio
import contextlib
import socket
import ssl
import struct
import subprocess

BODY = b"received 0."


async def hang():
    await asyncio.Future()


def head(status=200):
    return b"HTTP/1.1 %d Mock\r\nContent-Length: %d\r\n\r\n" % (status, len(BODY))


def tls_context(directory):
    path = directory / "instance.pem"
    if not path.exists():
        options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=app.test"
        subprocess.run(["openssl", *options.split(), "-keyout", path, "-out", path], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    return context


class Mock:
    """One instance. Clearing `running` freezes it, and `fault` names any other misbehaviour."""

    def __init__(self, port, protocol="http", latency=0, host="127.0.0.1", tls=None):
        self.address, self.protocol, self.latency, self.tls = (host, port), protocol, latency, tls
        self.fault, self.requests, self.running = None, 0, asyncio.Event()
        self.server, self.connections, self.sockets = None, set(), []
        self.running.set()

    async def start(self):
        self.server = await asyncio.start_server(self._serve, *self.address, ssl=self.tls)

    def stop(self):
        if self.server:
            self.server.close()
        for connection in self.connections:
            connection.cancel()
        for held in self.sockets:
            held.close()

    def drop_syns(self):
        """The kernel ignores connection attempts while the backlog is full."""
        self.stop()
        self.sockets = [socket.create_server(self.address, backlog=0), socket.socket()]
        self.sockets[1].setblocking(False)
        self.sockets[1].connect_ex(self.address)

    async def _serve(self, reader, writer):
        self.connections.add(asyncio.current_task())
        speak = {"grpc": self._grpc, "fastcgi": self._fastcgi}.get(self.protocol, self._http)
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            if self.fault != "closes":
                await speak(reader, writer)

    async def _http(self, reader, writer):
        while request := (await reader.readuntil(b"\r\n\r\n")).lower():
            await self.running.wait()
            await reader.readexactly(int(request.partition(b"content-length:")[2].partition(b"\r")[0] or 0))
            await asyncio.sleep(self.latency)
            self.requests += 1
            match self.fault:
                case _ if b" /events " in request:
                    writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n")
                    await hang()
                case "api hangs" if b" /api " in request:
                    await hang()
                case "body hangs":
                    writer.write(head())
                    await hang()
                case "truncates":
                    return writer.write(head() + BODY[:4])
                case (status, period) if self.requests % period == 0:
                    writer.write(head(status) + BODY)
                case _:
                    writer.write(head() + BODY)

    async def _grpc(self, reader, writer):
        def send(kind, flags, stream, data=b""):
            writer.write(len(data).to_bytes(3, "big") + bytes([kind, flags]) + stream + data)

        def field(name, value):
            return b"\0%c%s%c%s" % (len(name), name, len(value), value)

        data, headers, settings, ping, end_headers, end_both = 0, 1, 4, 6, 4, 5
        start = field(b":status", b"200") + field(b"content-type", b"application/grpc")
        await reader.readexactly(24)
        await self.running.wait()
        send(settings, 0, bytes(4))
        while frame := await reader.readexactly(9):
            payload = await reader.readexactly(int.from_bytes(frame[:3], "big"))
            kind, is_ack_or_end, stream = frame[3], frame[4] & 1, frame[5:]
            await self.running.wait()
            if kind in (settings, ping) and not is_ack_or_end:
                send(kind, 1, stream, payload if kind == ping else b"")
            elif kind in (data, headers) and is_ack_or_end and self.fault:
                send(headers, end_both, stream, start + field(b"grpc-status", b"14"))
            elif kind in (data, headers) and is_ack_or_end:
                send(headers, end_headers, stream, start)
                send(data, 0, stream, BODY)
                send(headers, end_both, stream, field(b"grpc-status", b"0"))

    async def _fastcgi(self, reader, writer):
        end, stdin, stdout, layout = 3, 5, 6, struct.Struct(">BBHHBx")
        kind = length = None
        while (kind, length) != (stdin, 0):
            _, kind, request, length, padding = layout.unpack(await reader.readexactly(layout.size))
            await reader.readexactly(length + padding)
        await self.running.wait()
        for kind, content in (stdout, b"Content-Type: text/plain\r\n\r\n" + BODY), (stdout, b""), (end, bytes(8)):
            writer.write(layout.pack(1, kind, request, len(content), 0) + content)


class Dns(asyncio.DatagramProtocol):
    """Resolves every name to `address`, with a TTL of one second."""

    address = "127.0.0.1"

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, query, peer):
        question = query[12 : query.index(0, 12) + 5]
        count = int(question[-4:-2] == b"\0\1")
        record = struct.pack(">HHHIH", 0xC00C, 1, 1, 1, 4) + socket.inet_aton(self.address)
        self.transport.sendto(query[:2] + struct.pack(">5H", 0x8580, 1, count, 0, 0) + question + record * count, peer)
