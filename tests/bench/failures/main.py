"""Counts the requests that fail or take over 2 s while the application fails: `make bench-failures`."""

import argparse
import asyncio
import contextlib
import resource
import socket
import sys
import tempfile
import time

from servers import HOST, PROXIES, Servers, free_ports


def request(line, rest="\r\n"):
    return f"{line} HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n{rest}".encode()


GET = request("GET /")
CHUNKED = request("POST /", "Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n")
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

    async def _wait_for(self, port, status=200):
        deadline = time.monotonic() + 60
        while not await succeeds(port, timeout=10, status=status):
            if time.monotonic() > deadline:
                sys.exit(f"port {port} does not respond:\n{(self.servers.directory / 'log').read_text()}")
            await asyncio.sleep(0.05)

    async def _start(self, instances, **options):
        for port in instances:
            self.servers.start_app(port, **options)
            await self._wait_for(port)
        self.servers.start_proxy(self.proxy, self.port, instances)
        await self._wait_for(self.port)

    async def _load(self, seconds, **options):
        """Sends at a fixed rate, without waiting for responses."""

        async def send(number):
            await asyncio.sleep(number / self.rate)
            return await succeeds(self.port, **options)

        return await asyncio.gather(*map(send, range(int(seconds * self.rate))))

    async def one_instance(self, fault):
        await self._start(self.instances)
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
        await self._start([port])
        load = asyncio.create_task(self._load(5, timeout=10))
        await asyncio.sleep(1)
        await self.servers.stop(port)
        await asyncio.sleep(1)
        self.servers.start_app(port)
        return await load

    async def stalled_clients(self, message):
        await self._start(self.instances[:1], concurrency="--workers=2")
        with contextlib.ExitStack() as stack:
            for _ in range(4):
                client = stack.enter_context(socket.socket())
                client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                client.connect(("127.0.0.1", self.port))
                client.sendall(message)
            await asyncio.sleep(1)
            return await self._load(2.5)

    async def chunked_upload(self):
        await self._start(self.instances[:1])
        return await self._load(1, message=CHUNKED, length=5)


ROWS = [
    ("one of {} instances is killed", Scenario.one_instance, "killed"),
    ("one of {} is frozen", Scenario.one_instance, "frozen"),
    ("one of {} takes 3 s", Scenario.one_instance, "slow"),
    ("one of {} answers 503", Scenario.one_instance, "503"),
    ("the only one restarts (10 s allowed)", Scenario.restart),
    ("four stalled uploads, two workers", Scenario.stalled_clients, PARTIAL_UPLOAD),
    ("four stalled downloads, two workers", Scenario.stalled_clients, request("GET /download")),
    ("a chunked upload to WSGI", Scenario.chunked_upload),
]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--proxies", nargs="+", choices=PROXIES, default=list(PROXIES))
    parser.add_argument("--rate", type=int, default=20, help="requests per second")
    parser.add_argument("--instances", type=int, default=3)
    options = parser.parse_args()
    if options.rate < 1 or options.instances < 2:
        parser.error("--rate must be at least 1, and --instances at least 2")
    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))

    print("| requests that fail or take over 2 s | of |", " | ".join(options.proxies), "|")
    print("|---|--:|" + "--:|" * len(options.proxies))
    for title, measure, *arguments in ROWS:
        failures = []
        for proxy in options.proxies:
            with tempfile.TemporaryDirectory() as directory, contextlib.closing(Servers(directory)) as servers:
                results = asyncio.run(measure(Scenario(servers, proxy, options), *arguments))
            failures.append(str(results.count(False)))
        print(f"| {title.format(options.instances)} | {len(results)} |", " | ".join(failures), "|", flush=True)


if __name__ == "__main__":
    main()
