"""Lets Chromium find HTTP/3 by Alt-Svc, and prints what it then gets as JSON. Arguments: host, port, CA file."""

import base64
import hashlib
import json
import shutil
import socket
import ssl
import sys

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from playwright.sync_api import sync_playwright

HOST, PORT, CA_FILE = sys.argv[1], int(sys.argv[2]), sys.argv[3]

FETCH = """async ([path, options]) => {
  const url = new URL(`${path}?${Math.random()}`, location).href;
  const observed = new Promise((resolve) => new PerformanceObserver((list) => {
    list.getEntriesByName(url).forEach((entry) => resolve(entry.nextHopProtocol));
  }).observe({type: "resource"}));
  const text = await (await fetch(url, options)).text();
  return {protocol: await observed, length: text.length};
}"""


def public_key_hash():
    context = ssl.create_default_context(cafile=CA_FILE)
    with context.wrap_socket(socket.create_connection(("127.0.0.1", PORT)), server_hostname=HOST) as tls:
        key = x509.load_der_x509_certificate(tls.getpeercert(binary_form=True)).public_key()
    der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(hashlib.sha256(der).digest()).decode()


with sync_playwright() as playwright:
    arguments = [
        f"--host-resolver-rules=MAP {HOST} 127.0.0.1, MAP * ~NOTFOUND",
        f"--ignore-certificate-errors-spki-list={public_key_hash()}",
        # Chromium allows QUIC with a private CA only for hosts in this list. With another port it forces nothing.
        f"--origin-to-force-quic-on={HOST}:1",
    ]
    browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=arguments)
    page = browser.new_page()
    page.goto(f"https://{HOST}:{PORT}/", timeout=100_000)
    first = page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol")
    for _ in range(300):
        if page.evaluate(FETCH, ["/", {}])["protocol"] == "h3":
            break
        page.wait_for_timeout(100)
    post = {"method": "POST", "body": "abc" * 100_000}
    upload, refused = (page.evaluate(FETCH, [path, post]) for path in ("/echo", "/refuse"))
    print(json.dumps({"first": first, "upload": upload, "refused": refused}))
    browser.close()
