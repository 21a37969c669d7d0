"""An HTTPS proxy that answers for the DNS providers' APIs itself, and connects to no other host.

    mock.py serve|addresses|refuse ADDRESS KNOT_PORT TSIG_KEY

`serve` implements six APIs as their documentation describes them, and writes the records to Knot. A zone called
sNNN.example gets the status NNN. `refuse` answers every request with 403 and a copy of it. `addresses` is
described in mock_addresses.py.
"""

import datetime
import functools
import hashlib
import http.server
import itertools
import json
import re
import ssl
import subprocess
import sys
import threading
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import mock_addresses
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

MODE, ADDRESS, KNOT_PORT, TSIG_KEY = sys.argv[1:]
CREDENTIAL = "Zq7xK2vW9pLm4TnB"
PEM = serialization.Encoding.PEM
KEY = rsa.generate_private_key(65537, 2048)
LOCK = threading.Lock()
IDS = itertools.count(1)
RECORDS = {}  # The zone and value of each TXT record at `_acme-challenge`, by ID.
ACTIONS = {}


def certificate(subject, extension):
    def name(text):
        return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])

    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(name("root"), name(subject), KEY.public_key(), next(IDS), now - day, now + day)
    return builder.add_extension(extension, critical=False).sign(KEY, hashes.SHA256()).public_bytes(PEM)


@functools.cache
def tls(host):
    Path("mock-leaf.pem").write_bytes(certificate("leaf", x509.SubjectAlternativeName([x509.DNSName(host)])))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("mock-leaf.pem", "mock-key.pem")
    return context


def update(zone, change):
    script = f"server 127.0.0.1 {KNOT_PORT}\nzone {zone}.\nupdate {change}\nsend\nquit\n"
    subprocess.run(["knsupdate", "-y", TSIG_KEY], input=script.encode(), check=True)


def add(zone, value):
    value, number = value.strip('"'), next(IDS)
    update(zone, f'add _acme-challenge.{zone}. 1 TXT "{value}"')
    RECORDS[number] = zone, value
    return number


def remove(number):
    zone, value = RECORDS.pop(int(number))
    update(zone, f'del _acme-challenge.{zone}. TXT "{value}"')


def values(zone):
    return {number: value for number, (known, value) in RECORDS.items() if known == zone}


def replace(zone, wanted):
    wanted = {value.strip('"') for value in wanted}
    for number, value in values(zone).items():
        if value not in wanted:
            remove(number)
    for value in wanted - set(values(zone).values()):
        add(zone, value)


def cloudflare(request, path, query, body):
    assert request.headers["authorization"] == f"Bearer {CREDENTIAL}"
    match request.command, path[2:]:
        case "GET", ["zones"]:
            zone = query["name"].encode("idna")
            result = [{"id": zone.decode(), "name": zone.decode("idna")}]
        case "GET", ["zones", zone, "dns_records"]:
            result = [
                {"id": str(number), "type": "TXT", "content": f'"{value}"'} for number, value in values(zone).items()
            ]
        case "POST", ["zones", zone, "dns_records"]:
            assert body["name"] == f"_acme-challenge.{zone}"
            result = {"id": str(add(zone, body["content"]))}
        case "DELETE", ["zones", _, "dns_records", number]:
            result = remove(number)
    return 200, {"success": True, "errors": [], "result": result}


def desec(request, path, _query, body):
    assert request.headers["authorization"] == f"Token {CREDENTIAL}"
    zone = path[3]
    if request.command != "GET":
        assert not body or (body["subname"] == "_acme-challenge" and body["ttl"] >= 3600)
        replace(zone, body["records"] if body else [])
    if request.command == "GET" and len(path) > 4 and not values(zone):
        return 404, {}
    texts = dict.fromkeys(["created", "domain", "subname", "name", "touched"], "")
    return 200, {**texts, "type": "TXT", "ttl": 3600, "records": [f'"{value}"' for value in values(zone).values()]}


def digitalocean(request, path, _query, body):
    assert request.headers["authorization"] == f"Bearer {CREDENTIAL}"
    zone, record = path[2], {"name": "_acme-challenge", "type": "TXT", "ttl": 60}
    if request.command == "POST":
        assert body["name"] == record["name"]
        return 201, {"domain_record": {**body, "id": add(zone, body["data"])}}
    if request.command == "DELETE":
        return 200, remove(path[4])
    return 200, {"domain_records": [{**record, "id": number, "data": value} for number, value in values(zone).items()]}


def duckdns(_request, _path, query, _body):
    assert query["token"] == CREDENTIAL
    replace(query["domains"] + ".duckdns.org", filter(None, [query.get("txt")]))
    return 200, "OK"


def hetzner(request, path, _query, body):
    """A change is made only when its action is polled."""
    assert request.headers["authorization"] == f"Bearer {CREDENTIAL}"
    if request.command == "POST":
        assert path[3:7] == ["rrsets", "_acme-challenge", "TXT", "actions"]
        if any(zone == path[2] for zone, *_ in ACTIONS.values()):
            return 423, {"error": {"code": "locked"}}
        ACTIONS[number := next(IDS)] = path[2], path[7], body
        return 201, {"action": {"id": number, "status": "running", "error": None}}
    zone, action, body = ACTIONS.pop(int(path[2]))
    if zone == "failing.example":
        return 200, {"action": {"id": int(path[2]), "status": "error", "error": {"message": "the action went wrong"}}}
    given, present = {record["value"].strip('"') for record in body.get("records", [])}, set(values(zone).values())
    replace(zone, present - given if action == "remove_records" else present | given)
    return 200, {"action": {"id": int(path[2]), "status": "success", "error": None}}


def ovh(request, path, _query, body):
    """The key has the rights that lego needs: POST and DELETE."""
    url, time = f"https://eu.api.ovh.com{request.path}", request.headers["x-ovh-timestamp"]
    signed = f"{CREDENTIAL}+{CREDENTIAL}+{request.command}+{url}+{request.body}+{time}"
    assert request.headers["x-ovh-signature"] == "$1$" + hashlib.sha1(signed.encode()).hexdigest()
    assert request.headers["x-ovh-application"] == request.headers["x-ovh-consumer"] == CREDENTIAL
    match request.command, path[3:]:
        case "POST", [zone, "record"]:
            assert body["subDomain"] == "_acme-challenge" and body["fieldType"] == "TXT"
            return 200, {**body, "id": add(zone, body["target"])}
        case "POST", [_, "refresh"]:
            return 200, None
        case "DELETE", [_, "record", number]:
            return 200, remove(number)
    return 403, {"message": "This call has not been granted"}


APIS = {
    "api.cloudflare.com": cloudflare,
    "desec.io": desec,
    "api.digitalocean.com": digitalocean,
    "www.duckdns.org": duckdns,
    "api.hetzner.cloud": hetzner,
    "eu.api.ovh.com": ovh,
}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_CONNECT(self):
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        with LOCK:
            context = tls(self.path.rpartition(":")[0])
        with context.wrap_socket(self.request, server_side=True) as tunnel:
            Handler(tunnel, self.client_address, self.server)
        self.close_connection = True

    def answer(self):
        if MODE == "refuse":
            return 403, f"refused by the mock: {self.path} {self.body} {' '.join(self.headers.values())}"
        if status := re.search(r"s(\d{3})\.example", self.path):
            return int(status[1]), {}
        url, body = urlsplit(self.path), json.loads(self.body or "null")
        with LOCK:
            apis = mock_addresses.APIS if MODE == "addresses" else APIS
            return apis[self.headers["host"]](self, url.path.strip("/").split("/"), dict(parse_qsl(url.query)), body)

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        status, body = self.answer()
        body = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Retry-After", "0")
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET


Path("mock-key.pem").write_bytes(
    KEY.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
)
Path("mock-ca.pem").write_bytes(certificate("root", x509.BasicConstraints(ca=True, path_length=None)))
host, port = ADDRESS.split(":")
http.server.ThreadingHTTPServer.request_queue_size = 64
http.server.ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
