"""Serves a PHP application by the manual's recipe through the test's PHP-FPM, and requests it with curl over HTTP/2."""

import random
import re
import struct
import zlib
from pathlib import Path
from types import SimpleNamespace

from harness import CA, HERE, ORIGIN, PORT, get, roo, run, until

RECIPES = (Path(__file__).parents[3] / "docs/how-to/php-on-debian.md").read_text()


def serve(title, ready_path):
    routes = RECIPES.split(f"## {title}")[1].split("```")[1].removeprefix("yaml").replace("shop.example", "localhost")
    (HERE / "routes.yml").write_text(
        re.sub(r"fastcgi\+unix:.*", f"fastcgi://127.0.0.1:{PORT}\n    compress: true", routes)
    )
    roo("apply", "routes.yml")
    until("the route is served", lambda: get(ready_path).status == 200)


def curl(path, *options, form=None, status=200):
    """Keeps cookies and follows redirects. Returns the last response."""
    words = ["curl", "-sSL", "--http2", "--compressed", "--cacert", CA, "-b", "cookies", "-c", "cookies", "-o", "body"]
    for name, value in (form or {}).items():
        words += ["--data-urlencode", f"{name}={value}"]
    (HERE / "body").write_bytes(b"")
    report = "%{http_version} %{http_code} %{url_effective}"
    version, code, url = run(*words, "-w", report, *options, ORIGIN + path.removeprefix(ORIGIN)).split()
    body = (HERE / "body").read_bytes()
    text = body.decode(errors="replace")
    assert (version, int(code)) == ("2", status), f"{path}: HTTP/{version} {code} {text[-2000:]}"
    assert not text.startswith("<?php"), f"{path} is served as source"
    return SimpleNamespace(body=body, text=text, url=url)


def hidden_field(page, name):
    found = re.search(rf'name="{name}" value="([^"]+)"', page.text)
    assert found, f"{page.url} has no {name}: {page.text[-2000:]}"
    return found[1]


def write_image(name):
    """A PNG file of about 1 MB."""

    def chunk(content):
        return struct.pack(">I", len(content) - 4) + content + struct.pack(">I", zlib.crc32(content))

    noise = random.Random(1)
    rows = b"".join(b"\0" + noise.randbytes(1800) for _ in range(600))
    chunks = [b"IHDR" + struct.pack(">II5B", 600, 600, 8, 2, 0, 0, 0), b"IDAT" + zlib.compress(rows), b"IEND"]
    image = b"\x89PNG\r\n\x1a\n" + b"".join(map(chunk, chunks))
    (HERE / name).write_bytes(image)
    return image
