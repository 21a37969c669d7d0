"""Counts the requests that fail or take over 2 s while the application fails: `make bench-failures`."""

import argparse
import asyncio
import contextlib
import re
import resource
import socket
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from mocks import Dns, Mock, tls_context
from servers import HOST, PROXIES, Kind, Servers, free_ports


def request(line, rest="\r\n"):
    return f"{line} HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n{rest}".encode()


def post(length, content_type="application/octet-stream"):
    return request("POST /", f"Content-Type: {content_type}\r\nContent-Length: {length}\r\n\r\n") + bytes(length)


GET, POST, CALL = request("GET /"), post(5), post(5, "application/grpc")
API_AND_STATIC = [request("GET /api"), GET]
PARTIAL_FORM = post(200_000, "multipart/form-data; boundary=a")[:1000]
PARTIAL_UPLOAD = request("POST /", "Content-Length: 9000\r\n\r\nhello")


async def succeeds(port, message=GET, length=0, timeout=2, status=200):
    async def exchange():
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(writer):
            writer.write(message)
            response = await reader.readuntil(b"received %d." % length)
            return response.startswith(b"HTTP/1.1 %d" % status)

    try:
        return await asyncio.wait_for(exchange(), timeout)
    except (OSError, EOFError, TimeoutError):
        return False


class Scenario:
    """One proxy in front of one fault. Each public method returns whether each of its requests succeeded."""

    def __init__(self, servers, proxy, options):
        self.servers, self.proxy, self.rate = servers, proxy, options.rate
        self.port, *self.instances = free_ports(1 + options.instances)
        self.mocks = []

    async def _wait_for(self, port, status=200):
        deadline = time.monotonic() + 60
        while not await succeeds(port, timeout=10, status=status):
            if time.monotonic() > deadline:
                sys.exit(f"port {port} does not respond:\n{(self.servers.directory / 'log').read_text()}")
            await asyncio.sleep(0.05)

    async def _start(self, instances, kind, **options):
        for port in instances:
            self.servers.start_app(port, **options)
            await self._wait_for(port)
        self.servers.start_proxy(self.proxy, self.port, instances, kind)
        await self._wait_for(self.port)

    async def _start_mocks(self, kind=Kind.ONE_OF_SEVERAL, count=None, protocol="http", latency=0, resolver=None):
        """Returns the last instance, after a second of healthy traffic."""
        tls = tls_context(self.servers.directory) if protocol == "https" else None
        self.mocks += [Mock(port, protocol, latency, tls=tls) for port in self.instances[:count]]
        for mock in self.mocks:
            await mock.start()
        instances = self.instances[:count]
        self.servers.start_proxy(self.proxy, self.port, instances, kind, protocol=protocol, resolver=resolver)
        await self._wait_for(self.port)
        await self._load(1)
        return self.mocks[-1]

    async def _load(self, seconds, messages=(GET,), rate=None, **options):
        """Sends at a fixed rate, without waiting for responses."""
        rate = rate or self.rate

        async def send(number):
            await asyncio.sleep(number / rate)
            return await succeeds(self.port, messages[number % len(messages)], **options)

        return await asyncio.gather(*map(send, range(int(seconds * rate))))

    async def one_instance(self, fault):
        await self._start(self.instances, Kind.ONE_OF_SEVERAL)
        port = self.instances[-1]
        if fault == "frozen":
            self.servers.freeze(port)
        else:
            self.servers.kill(port)
        if fault in ("slow", "503"):
            self.servers.start_app(port, fault=fault)
            await self._wait_for(port, 503 if fault == "503" else 200)
        return await self._load(10)

    async def restart(self):
        port = self.instances[0]
        await self._start([port], Kind.ONLY_INSTANCE)
        load = asyncio.create_task(self._load(5, timeout=10))
        await asyncio.sleep(1)
        await self.servers.stop(port)
        await asyncio.sleep(1)
        self.servers.start_app(port)
        return await load

    async def stalled_clients(self, message):
        await self._start(self.instances[:1], Kind.BUFFERING, concurrency="--workers=2")
        with contextlib.ExitStack() as stack:
            for _ in range(4):
                client = stack.enter_context(socket.socket())
                client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                client.connect(("127.0.0.1", self.port))
                client.sendall(message)
            await asyncio.sleep(1)
            return await self._load(2.5)

    async def chunked_upload(self, length):
        await self._start(self.instances[:1], Kind.BUFFERING)
        message = request("POST /", f"Transfer-Encoding: chunked\r\n\r\n{length:x}\r\n{'x' * length}\r\n0\r\n\r\n")
        return await self._load(1, [message], length=length)

    async def one_mock(self, fault, protocol="http", latency=0, streams=0, seconds=10, **load):
        mock = await self._start_mocks(protocol=protocol, latency=latency)
        with contextlib.ExitStack() as stack:
            for _ in range(streams):
                stack.enter_context(socket.create_connection(("127.0.0.1", self.port))).sendall(request("GET /events"))
                await asyncio.sleep(0.05)
            match fault:
                case "frozen":
                    mock.running.clear()
                case "drops syns":
                    mock.drop_syns()
                case "slow":
                    mock.latency = 3
                case _:
                    mock.fault = fault
            return await self._load(seconds, **load)

    async def flaps(self, down, up, crashes=False, **options):
        mock = await self._start_mocks()
        load = asyncio.create_task(self._load(10, **options))
        while not load.done():
            mock.running.clear()
            if crashes:
                mock.stop()
            await asyncio.wait([load], timeout=down)
            mock.running.set()
            if crashes:
                await mock.start()
            await asyncio.wait([load], timeout=up)
        return await load

    async def cold_start(self):
        """The instance is down for 1 s, and then accepts connections for 5 s before it responds."""
        mock = await self._start_mocks()
        mock.stop()
        mock.running.clear()
        load = asyncio.create_task(self._load(10))
        await asyncio.sleep(1)
        await mock.start()
        await asyncio.sleep(5)
        mock.running.set()
        return await load

    async def rolling_restart(self):
        await self._start_mocks(Kind.ROLLING_RESTART, 2)
        load = asyncio.create_task(self._load(10))
        for mock in self.mocks:
            mock.fault = (503, 1)
            await asyncio.sleep(4)
            mock.fault = None
            await asyncio.sleep(0.5)
        return await load

    async def published_port(self):
        """Like docker-proxy, the port refuses connections, and then accepts and closes them until the server listens."""
        mock = await self._start_mocks(Kind.ONLY_INSTANCE, 1)
        mock.stop()
        load = asyncio.create_task(self._load(10, timeout=10))
        await asyncio.sleep(1)
        mock.fault = "closes"
        await mock.start()
        await asyncio.sleep(2)
        mock.fault = None
        return await load

    async def name_moves(self, is_silent):
        transport, dns = await asyncio.get_running_loop().create_datagram_endpoint(Dns, ("127.0.0.1", 0))
        with contextlib.closing(transport):
            resolver = f"127.0.0.1:{transport.get_extra_info('sockname')[1]}"
            old = await self._start_mocks(Kind.ONLY_INSTANCE, 1, resolver=resolver)
            dns.address = "127.0.0.2"
            self.mocks.append(Mock(self.instances[0], host=dns.address))
            old.stop()
            load = asyncio.create_task(self._load(10, timeout=10))
            if is_silent:
                old.drop_syns()
                await asyncio.sleep(3)
            await self.mocks[-1].start()
            return await load


def mocked(fault, **options):
    return partial(Scenario.one_mock, fault=fault, **options)


ROWS = [
    ("one of {} instances is killed", Scenario.one_instance, "killed"),
    ("one is frozen", Scenario.one_instance, "frozen"),
    ("one takes 3 s", Scenario.one_instance, "slow"),
    ("one answers 503", Scenario.one_instance, "503"),
    ("the only one restarts (10 s allowed)", Scenario.restart),
    ("four stalled uploads, two workers", Scenario.stalled_clients, PARTIAL_UPLOAD),
    ("four stalled 200 KB forms, two workers", Scenario.stalled_clients, PARTIAL_FORM),
    ("four stalled downloads, two workers", Scenario.stalled_clients, request("GET /download")),
    ("four stalled chunked downloads, two workers", Scenario.stalled_clients, request("GET /export")),
    ("a chunked upload to WSGI", Scenario.chunked_upload, 5),
    ("a chunked 100 KB upload to WSGI", Scenario.chunked_upload, 100_000),
    ("one is frozen: gRPC", mocked("frozen", protocol="grpc", messages=[CALL])),
    ("one is frozen: TLS", mocked("frozen", protocol="https")),
    ("one is frozen: FastCGI", mocked("frozen", protocol="fastcgi")),
    ("one is frozen: only POSTs", mocked("frozen", messages=[POST])),
    ("one is frozen: 500 ms application", mocked("frozen", latency=0.5)),
    ("one is frozen: 18 event streams open", mocked("frozen", streams=18)),
    ("one is frozen: 1 MiB uploads", mocked("frozen", messages=[post(1 << 20)], rate=6)),
    ("one drops SYNs", mocked("drops syns")),
    ("one crashes for 1 s in every 3", partial(Scenario.flaps, crashes=True), 1, 2),
    ("one freezes for 3 s in every 5", Scenario.flaps, 3, 2),
    ("one pauses for 1 s in every 2 (0.5 s allowed)", partial(Scenario.flaps, timeout=0.5), 1, 1),
    ("one starts cold for 5 s", Scenario.cold_start),
    ("one answers every fifth with 503", mocked((503, 5))),
    ("one answers every fifth with 500", mocked((500, 5))),
    ("one answers 503: only POSTs", mocked((503, 1), messages=[POST])),
    ("one answers 500", mocked((500, 1))),
    ("one answers gRPC `UNAVAILABLE`", mocked("unavailable", protocol="grpc", messages=[CALL])),
    ("one truncates its responses", mocked("truncates")),
    ("one hangs after its headers", mocked("body hangs")),
    ("one hangs on the API, and serves static files", mocked("api hangs", messages=API_AND_STATIC)),
    ("one takes 3 s: a request every 2 s", mocked("slow", seconds=60, rate=0.5)),
    ("two restart in turn, answering 503", Scenario.rolling_restart),
    ("the only one restarts behind a published port (10 s allowed)", Scenario.published_port),
    ("its name moves, the old address refuses (10 s allowed)", Scenario.name_moves, False),
    ("its name moves, the old address is silent, the new one starts (10 s allowed)", Scenario.name_moves, True),
]


async def run(proxy, options, measure, *arguments):
    with tempfile.TemporaryDirectory() as directory, contextlib.closing(Servers(directory)) as servers:
        scenario = Scenario(servers, proxy, options)
        try:
            return await measure(scenario, *arguments)
        finally:
            for mock in scenario.mocks:
                mock.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--proxies", nargs="+", choices=PROXIES, default=list(PROXIES))
    parser.add_argument("--rate", type=int, default=20, help="requests per second")
    parser.add_argument("--instances", type=int, default=3)
    parser.add_argument("--rows", type=re.compile, default="", help="a regular expression for their titles")
    options = parser.parse_args()
    if options.rate < 1 or options.instances < 2:
        parser.error("--rate must be at least 1, and --instances at least 2")
    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))

    print("| requests that fail or take over 2 s | of |", " | ".join(options.proxies), "|")
    print("|---|--:|" + "--:|" * len(options.proxies))
    table = []
    for title, *row in ROWS:
        if options.rows.search(title):
            with ThreadPoolExecutor(len(options.proxies)) as pool:
                results = list(pool.map(asyncio.run, [run(proxy, options, *row) for proxy in options.proxies]))
            table.append([len(results[0]), *(result.count(False) for result in results)])
            print(f"| {title.format(options.instances)} |", " | ".join(map(str, table[-1])), "|", flush=True)
    print("| all rows |", " | ".join(str(sum(column)) for column in zip(*table, strict=True)), "|")


if __name__ == "__main__":
    main()
