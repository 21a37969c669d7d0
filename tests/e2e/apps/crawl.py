"""Crawls an application behind nginx and behind Roo, and compares the status of every page and asset."""

import contextlib
import html
import http.client
import re
import socket
import ssl
import subprocess
from urllib.parse import parse_qsl, quote, urljoin, urlsplit

from harness import CA, HERE, ORIGIN, PATIENCE, PORT, SETUP, command, free_port, until

LINK = re.compile(r"""\s(?:href|src)=(?:"([^"]+)"|'([^']+)')|url\(["']?([^"')\s]+)""")
# These change the state, so that the second request would differ, or they call other hosts.
SKIPPED = re.compile(r"(?i)logout|nonce|sectok|token=|random|-install\.php|site-health|update-core")
PHP = f"""
    include /etc/nginx/snippets/fastcgi-php.conf;
    fastcgi_param HTTP_HOST $http_host;
    fastcgi_param HTTPS on;
    fastcgi_pass 127.0.0.1:{PORT};
"""


@contextlib.contextmanager
def nginx(server):
    """Debian's own snippet runs the scripts. Yields the port."""
    port = free_port()
    temporary = "".join(
        f"{kind}_temp_path {HERE}/temp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    (HERE / "fastcgi.conf").symlink_to("/etc/nginx/fastcgi.conf")
    (HERE / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {HERE}/nginx.pid; events {{}}
        http {{
            access_log off; include /etc/nginx/mime.types; {temporary}
            server {{ listen 127.0.0.1:{port}; index index.php; {server} location ~ \\.php(/|$) {{ {PHP} }} }}
        }}""")
    with subprocess.Popen(command("nginx", "-e", HERE / "nginx.log", "-c", HERE / "nginx.conf")) as process:
        try:
            until("nginx listens", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)
            yield port
        finally:
            process.kill()


def fetch(connection, target):
    """The status, the media type and the links, in the session that curl has opened."""
    rows = [line.split("\t") for line in (HERE / "cookies").read_text().splitlines() if "\t" in line]
    cookies = "; ".join(f"{row[5]}={row[6]}" for row in rows if target.startswith(row[2]))
    with contextlib.closing(connection):
        connection.request("GET", target, headers={"Host": urlsplit(ORIGIN).netloc, "Cookie": cookies})
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
    kind = response.getheader("Content-Type", "").split(";")[0]
    text = re.sub(r"(?s)(<script[^>]*>).*?</script>", r"\1", text) if kind in ("text/html", "text/css") else ""
    links = [html.unescape("".join(groups)) for groups in LINK.findall(text)]
    return response.status, kind, [*links, response.getheader("Location", "")]


def shapes(target):
    """Queries are endless, and so are their combinations. Each page is requested once with each parameter."""
    url = urlsplit(target)
    chooses = ("modules",) if url.path == "/load.php" else ("action", "do", "page")
    query = parse_qsl(url.query)
    # MediaWiki has a page for each of its messages, and special pages for every title.
    path = re.sub(r"(/Special:[^/]+/|/MediaWiki:).*", r"\1", url.path)
    page = path, frozenset((name, value) for name, value in query if name in chooses)
    return {(page, name) for name, _ in query or [("", "")]}


def compare(server, *targets):
    """`server` has the directives of nginx besides those for PHP."""
    context, differences, pages, assets = ssl.create_default_context(cafile=CA), [], 0, 0
    waiting, seen, urls = list(targets), set().union(*map(shapes, targets)), 0
    with nginx(server) as port:
        while waiting:
            target = waiting.pop(0)
            status, kind, links = fetch(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE), target)
            roo = http.client.HTTPSConnection("localhost", SETUP["https"], context=context, timeout=PATIENCE)
            own_status, own_kind, own_links = fetch(roo, target)
            # An index script may answer for a missing asset with 200.
            if status != own_status or (status == 200 and (kind == "text/html") != (own_kind == "text/html")):
                differences.append(f"{target}: nginx {status} {kind}, Roo {own_status} {own_kind}")
            urls += 1
            pages += status == 200 and kind == "text/html"
            assets += status == 200 and kind != "text/html"
            for link in links + own_links:
                url = urljoin(ORIGIN + target, link).split("#")[0]
                found = quote(url.removeprefix(ORIGIN), safe="%/?&=:,;+@[]|")
                if url.startswith(f"{ORIGIN}/") and not SKIPPED.search(found) and shapes(found) - seen:
                    seen |= shapes(found)
                    waiting.append(found)
            assert len(seen) < 5000, f"the crawl does not end: {waiting[-20:]}"
    assert not differences, "\n".join(differences)
    assert pages > 20 and assets > 20, f"only {pages} pages and {assets} assets"
    print(f"{urls} URLs have the same status; {pages} pages and {assets} assets have 200")
