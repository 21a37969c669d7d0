"""An HTTPS proxy that answers for the DNS providers' APIs itself, and connects to no other host.

    mock.py serve|addresses|refuse ADDRESS KNOT_PORT TSIG_KEY

`serve` has the APIs of mock_challenges.py and mock_habits.py, which write the records to Knot. A zone called
sNNN.example gets the status NNN. `refuse` answers every request with 403 and a copy of it. `addresses` is
described in mock_addresses.py.
"""

import datetime
import functools
import http.server
import itertools
import json
import re
import ssl
import sys
import threading
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import mock_addresses
import mock_challenges
import mock_habits
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

MODE, ADDRESS = sys.argv[1:3]
PEM = serialization.Encoding.PEM
KEY = rsa.generate_private_key(65537, 2048)
LOCK = threading.Lock()
IDS = itertools.count(1)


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
        url = urlsplit(self.path)
        is_form = "urlencoded" in self.headers.get("content-type", "") and not self.body.startswith(("{", "["))
        body = dict(parse_qsl(self.body)) if is_form else json.loads(self.body or "null")
        with LOCK:
            apis = mock_addresses.APIS if MODE == "addresses" else mock_challenges.APIS | mock_habits.APIS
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
