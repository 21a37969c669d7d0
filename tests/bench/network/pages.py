"""Generates the pages. In each, the element with the id `main` is the largest contentful paint."""

import random
import struct
import zlib
from dataclasses import dataclass
from pathlib import Path

PAGES = ("shop", "theme", "blog", "gallery", "app")
TRANSFERS = ("download", "upload", "first", "beside")

MODULES = 100
KB = 1000

STYLE = """
@font-face { font-family: Theme; src: url(/theme.woff2); font-display: swap }
.theme { font-family: Theme, serif }
#main { display: block; width: 900px; height: 500px }
.theme #main { background: url(/main.png) }
.below { margin-top: 3000px }
"""


@dataclass(frozen=True)
class File:
    content_type: str
    body: bytes


def noise(size: int) -> bytes:
    return random.Random(size).randbytes(size)


def padded(content_type: str, code: str, size: int) -> File:
    padding = noise(size).hex()[: max(0, size - len(code))]
    comment = f"<!--{padding}-->" if content_type == "text/html" else f"/*{padding}*/"
    return File(content_type, (code + comment).encode())


def png(size: int) -> File:
    """Black and white noise of about `size` bytes."""
    row_bytes = 150
    height = size // row_bytes
    pixels = noise(size)
    rows = b"".join(b"\0" + pixels[row * row_bytes : (row + 1) * row_bytes] for row in range(height))
    header = struct.pack(">IIBBBBB", 8 * row_bytes, height, 1, 0, 0, 0, 0)

    body = b"\x89PNG\r\n\x1a\n"
    for chunk in (b"IHDR" + header, b"IDAT" + zlib.compress(rows), b"IEND"):
        body += struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk))
    return File("image/png", body)


def images(numbers: range) -> str:
    return "".join(f'<img src="/{number}.png" width=300 height=200>' for number in numbers)


def html(head: str, body: str, size: int = 25 * KB) -> File:
    script = Path(__file__).with_name("measure.js").read_text()
    code = f'<!doctype html><meta charset=utf-8><link rel=icon href="data:,"><script>{script}</script>{head}'
    return padded("text/html", f"{code}<body><h1>Benchmark</h1>{body}", size)


def documents() -> dict[str, File]:
    style = '<link rel=stylesheet href="/style.css">'
    head = style + '<script src="/blocking.js"></script>'
    head += '<script defer src="/deferred-1.js"></script><script defer src="/deferred-2.js"></script>'
    below = f"<div class=below>{images(range(24))}</div>"
    main = '<img id=main src="/main.png">'
    preloads = "".join(f'<link rel=modulepreload href="/module-{number}.js">' for number in range(MODULES))

    return {
        "/shop": html(head, f'<img id=main src="/main.png" fetchpriority=high>{below}'),
        "/theme": html(head, f"<div class=theme>Welcome<div id=main></div></div>{below}"),
        # Chromium prefers the first five images of a page, so six come before the main one.
        "/blog": html(head, f"<nav hidden>{images(range(24, 30))}</nav>{main}{below}"),
        "/gallery": html(style, main + images(range(30))),
        "/app": html(f'{style}<script type=module src="/app.js"></script>{preloads}', ""),
        **{f"/{name}": html("", "", size=0) for name in TRANSFERS},
    }


def generate() -> dict[str, File]:
    """All files of the site, by path."""
    app = "".join(f'import "/module-{number}.js";' for number in range(MODULES))
    app += 'document.body.innerHTML += `<p id=main>${"The application has started. ".repeat(80)}`;'

    return {
        **documents(),
        "/style.css": padded("text/css", STYLE, 60 * KB),
        "/blocking.js": padded("text/javascript", "", 100 * KB),
        "/deferred-1.js": padded("text/javascript", "", 120 * KB),
        "/deferred-2.js": padded("text/javascript", "", 120 * KB),
        "/app.js": padded("text/javascript", app, 10 * KB),
        # Only its transfer matters. The browser rejects it, and keeps the fallback font.
        "/theme.woff2": File("font/woff2", noise(20 * KB)),
        "/main.png": png(150 * KB),
        **dict.fromkeys((f"/{number}.png" for number in range(30)), png(80 * KB)),
        **{f"/module-{number}.js": padded("text/javascript", "", 7 * KB) for number in range(MODULES)},
    }
