"""`costs.py ROOT_TOKEN API=PID...`: sends the most expensive input of each kind, and measures every node."""

import base64
import datetime
import json
import os
import struct
import sys
import zlib
from pathlib import Path

from client import HANDSHAKE, PING, TEXT, Api, Exchange, bearer, frame
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

MIB = 1 << 20
# For a debug build. CPU time does not depend on how busy the machine is.
CPU_SECONDS_MAX = 15
GROWTH_MIB_MAX = 200
KEY = ec.generate_private_key(ec.SECP256R1())


class Process:
    def __init__(self, pid):
        self.directory = Path("/proc", pid)

    def cpu_seconds(self):
        fields = (self.directory / "stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def peak_mib(self):
        return int((self.directory / "status").read_text().partition("VmHWM:")[2].split()[0]) // 1024

    def begin(self):
        (self.directory / "clear_refs").write_text("5")
        self.before = self.cpu_seconds(), self.peak_mib()

    def cost(self):
        return self.cpu_seconds() - self.before[0], self.peak_mib() - self.before[1]


def certificate(subject, issuer, names):
    subject, issuer = (x509.Name.from_rfc4514_string(f"CN={name}") for name in (subject, issuer))
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(issuer, subject, KEY.public_key(), 1, now - day, now + 90 * day)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), False)
    return builder.sign(KEY, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


def pair(names=1, chain=1, **fields):
    """A chain whose issuers are in reverse order."""
    leaf = certificate("0", "1", [f"n{number}.test" for number in range(names)])
    issuers = [certificate(number, number + 1, ["ca.test"]) for number in range(chain - 1, 0, -1)]
    key = KEY.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    return {"certificate": leaf + "".join(issuers), "key": key, **fields}


def compressed_backup(api, mib):
    """A valid backup of so many values of 1 MiB, each in an LZ4 block of about 4 KiB."""
    api.call("PUT", "/roo/v1/kv/sample-000000", bytes(MIB))
    exchange = Exchange(api.address, "GET", "/roo/v1/backup", bearer(api.root))
    sample = exchange.response.read()
    api.call("DELETE", "/roo/v1/kv/sample-000000")
    blocks, at = [], 9
    while (lengths := struct.unpack_from("<II", sample, at)) != (0, 0):
        blocks.append((lengths[1], sample[at + 12 : at + 12 + lengths[0]]))
        at += 12 + lengths[0]
    raw_length, stored = next(block for block in blocks if block[0] > MIB)
    blocks = blocks[:1] + [(raw_length, stored.replace(b"sample-", b"%06d-" % number)) for number in range(mib)]
    records = mib * count_records(decompress(stored))
    file, checksums = bytearray(sample[:9]), b""
    for raw_length, stored in blocks:
        lengths = struct.pack("<II", len(stored), raw_length)
        checksums += struct.pack("<I", zlib.crc32(lengths + stored))
        file += lengths + checksums[-4:] + stored
    return bytes(file) + bytes(8) + struct.pack("<IQ", zlib.crc32(checksums), records)


def decompress(block):
    raw, rest = bytearray(), iter(block)

    def length(nibble):
        total, more = nibble, 255 if nibble == 15 else 0
        while more == 255:
            total += (more := next(rest))
        return total

    for token in rest:
        raw += bytes(next(rest) for _ in range(length(token >> 4)))
        if (low := next(rest, None)) is not None:
            offset, count = low + 256 * next(rest), length(token & 15) + 4
            raw += (raw[-offset:] * (count // offset + 1))[:count]
    return raw


def count_records(raw):
    at = fields = 0
    while at < len(raw):
        at, fields = at + 4 + struct.unpack_from("<I", raw, at)[0], fields + 1
    return fields // 2


def requests(api):
    """Name, method, target, body, and the status that it gets."""
    put = lambda key, text: {"op": "put", "key": key, "text": text}
    txn = lambda name, status, **body: (f"transaction: {name}", "POST", "/roo/v1/txn", body, status)
    pattern = json.dumps({"to": "http://127.0.0.1:9", "rewrite": {"from": r"^/\w{4}", "to": "/"}})
    large = base64.b64encode(os.urandom(1_000_000)).decode()
    long_name = {"Val": "/" * 500_000, "Rune": 102}

    yield "restore: 8 GiB in 33 MiB", "POST", "/roo/v1/restore", compressed_backup(api, 8192), 413
    yield "restore: noise", "POST", "/roo/v1/restore", os.urandom(8 * MIB), 400
    yield txn("nesting", 400, success=json.loads("[" * 200 + "]" * 200))
    yield txn("values", 400, success=[[]] * 2_000_000)
    yield txn("a long field name", 400, **{"x" * 8_000_000: 1})
    yield txn("too many routes", 413, success=[put(f"com.roo.host:{n}.test:http", pattern) for n in range(14_000)])
    # Equal expressions would be compiled only once.
    rewrites = lambda n: [{"from": rf"^/{n}/{place}/\w{{10}}", "to": "/"} for place in range(8)]
    heavy = lambda n: json.dumps({"to": "http://127.0.0.1:9", "rewrite": rewrites(n)})
    yield txn("regular expressions", 413, success=[put(f"com.roo.host:{n}.test:http", heavy(n)) for n in range(511)])
    yield txn("the largest", 200, success=[{"op": "put", "key": f"large/{n}", "value": large} for n in range(4)])
    yield txn("reads of one value", 413, success=[{"op": "get", "key": "large/0"}] * 512)
    yield txn("reads on every node", 200, success=[put("a", "")] + [{"op": "get-prefix", "prefix": ""}] * 511)
    yield txn("comparisons", 200, compare=[{"key": "large/0", "operator": "!=", "text": ""}] * 512)
    rules = [put(f"com.roo.host:a.test:http/{n}", "http://127.0.0.1:9") for n in range(511)]
    yield txn("rules of one host", 200, success=rules)

    yield "import: names", "PUT", "/roo/v1/certs", pair(names=4_000), 413
    yield "import: source", "PUT", "/roo/v1/certs", pair(names=170, source="x" * 2_000_000), 413
    yield "import: the most names", "PUT", "/roo/v1/certs", pair(names=170), 200
    yield "import: the longest chain", "PUT", "/roo/v1/certs", pair(chain=256), 200
    too_long = pair(chain=2_000)
    yield "import: chain", "PUT", "/roo/v1/certs", too_long, 400
    yield "client certificate: chain", "PUT", "/roo/v1/client-certificates/a", too_long, 400
    markers = {"certificate": "-----BEGIN CERTIFICATE-----" * 35_000, "key": "-----BEGIN " * 90_000}
    yield "import: markers", "PUT", "/roo/v1/certs", markers, 400

    prefixes = lambda length: [f"{n:x<{length}}" for n in range(64)]
    yield "token: the largest", "POST", "/roo/v1/tokens", {"name": "a", "read": prefixes(4096)}, 201
    yield "token: long prefixes", "POST", "/roo/v1/tokens", {"name": "b", "read": prefixes(15_000)}, 400
    yield "token: many prefixes", "POST", "/roo/v1/tokens", {"name": "c", "read": [""] * 99_000}, 400
    check = {"User": long_name, "Entities": [{"Val": "a"}] * 511, "Resource": long_name, "Right": "BA=="}
    yield "permission check", "POST", "/roo/v1/perm", check, 400
    yield "explain: path", "GET", "/roo/v1/explain?url=http://a.test" + "/a/.." * 12_000, None, 200
    yield "explain: headers", "GET", "/roo/v1/explain?url=http://a.test/1" + "&header=a:1" * 5_000, None, (200, 400)
    yield "explain: host", "GET", "/roo/v1/explain?url=http://" + "%C3%BC" * 10_000, None, 400
    yield "watch: prefix", "GET", "/roo/v1/watch/" + "x" * 60_000, None, 200


def watch_frames(api):
    watch = lambda: Exchange(api.address, "GET", "/roo/v1/watch/none?progress=1h", {**bearer(api.root), **HANDSHAKE})
    for name, data in [("pings", frame(PING, bytes(125))), ("progress requests", frame(TEXT, b"progress"))]:
        socket = watch()
        yield f"watch: unread {name}", lambda socket=socket, data=data: socket.stalls(data * 500, 64 * MIB)
        socket.close()
    yield "watch: a large frame", lambda: watch().stalls(frame(TEXT, bytes(MIB)), 64 * MIB)


def unread_watches(api):
    watches = [Exchange(api.address, "GET", "/roo/v1/watch/large/?prev=1", bearer(api.root)) for _ in range(100)]
    api.call("PUT", "/roo/v1/kv/large/0", os.urandom(MIB))
    return all(watch.status == 200 for watch in watches)


def main(root, *nodes):
    apis = [Api(node.partition("=")[0], root) for node in nodes]
    processes = [Process(node.partition("=")[2]) for node in nodes]
    faults = []

    def measure(name, action):
        for process in processes:
            process.begin()
        if (result := action()) is not True:
            faults.append(f"{name}: {result}")
        for api in apis:
            api.call("GET", "/roo/v1/kvs/none")
        seconds, mib = map(max, zip(*(process.cost() for process in processes), strict=True))
        print(f"{seconds:5.2f} s {mib:4} MiB  {name}", flush=True)
        if seconds > CPU_SECONDS_MAX or mib > GROWTH_MIB_MAX:
            faults.append(f"{name}: too expensive")

    def send(method, target, body, expected):
        exchange = Exchange(apis[0].address, method, target, bearer(root), body)
        text = exchange.text()
        return exchange.status in (expected if isinstance(expected, tuple) else [expected]) or text[:300]

    for name, *request in requests(apis[0]):
        measure(name, lambda request=request: send(*request))
    for name, action in watch_frames(apis[0]):
        measure(name, action)
    measure("watch: unread events", lambda: unread_watches(apis[0]))
    sys.exit("\n".join(faults) or 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
