"""Installs WordPress on MariaDB, logs in, switches permalinks on, publishes a post, uploads an image and checks the cache."""

import contextlib
import getpass
import gzip
import json
import re
import subprocess
import textwrap
from pathlib import Path

from crawl import compare
from harness import HERE, ORIGIN, PASSWORD, USER, command, get, roo, run, until
from php import curl, hidden_field, serve, write_image

SOCKET = HERE / "db.sock"
UPLOADS = Path("/var/lib/wordpress/wp-content/uploads")
VISITORS = [
    ("?utm_source=mail&utm_medium=email", "_ga=GA1.1.1.2; _gid=GA1.1.3.4; _gcl_au=1.1.5.6"),
    ("?fbclid=IwAR0", "_fbp=fb.1.7.8; cf_clearance=a.b-9; _pk_id.1.1fff=c.10."),
    ("?gclid=Cj0K&gad_source=1", "CookieConsent={stamp:%27-1%27%2Cmarketing:true}; cookieyes-consent=analytics:yes"),
    ("", "OptanonConsent=isGpcEnabled=0&groups=C0001; wp-settings-time-1=11"),
]
CONFIG = f"""<?php
define('DB_HOST', 'localhost:{SOCKET}');
define('DB_NAME', 'blog');
define('DB_USER', 'root');
define('DB_PASSWORD', '');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
function wp_mail() {{ return true; }}
"""


@contextlib.contextmanager
def mariadb():
    (HERE / "db/blog").mkdir(parents=True)
    options = [f"--datadir={HERE}/db", f"--socket={SOCKET}", f"--user={getpass.getuser()}", "--skip-networking"]
    with subprocess.Popen(command("mariadbd", "--no-defaults", "--skip-grant-tables", *options)) as server:
        try:
            until("MariaDB listens", lambda: server.poll() is not None or SOCKET.exists())
            run("mariadb", "--no-defaults", f"--socket={SOCKET}", "--execute=SELECT 1", "blog")
            yield
        finally:
            server.kill()


def visit(path, cookie=None):
    """The page that an anonymous visitor gets, and whether it was a hit."""
    response = get(path, has_password=False, cookie=cookie)
    assert response.status == 200, (path, response.status)
    return gzip.decompress(response.body).decode(), response.getheader("Cache-Status") == "Roo; hit"


def check_cache(nonce):
    """With the manual's cache settings, visitors share pages, and the editor's are not stored."""
    manual = (Path(__file__).parents[3] / "docs/how-to/cache.md").read_text().split("## WordPress")[1]
    settings = textwrap.indent(re.search(r"^cache:(\n  .*)+", manual, re.MULTILINE)[0], "    ")
    routes = HERE / "routes.yml"
    routes.write_text(routes.read_text().replace("compress: true", f"compress: true\n{settings}", 1))
    roo("apply", "routes.yml")
    until("the cache is on", lambda: get("/", has_password=False).getheader("Cache-Status"))
    assert visit("/")[1], get("/", has_password=False).getheaders()

    toolbar = 'id="wpadminbar"'
    for is_cached in (False, True, True):
        assert toolbar in curl("/first-post/").text
        page, is_hit = visit("/first-post/")
        assert (toolbar in page, is_hit) == (False, is_cached)

    roo("cache", "purge", "localhost/first-post/", "--exact")
    for number, (query, cookie) in enumerate(VISITORS):
        page, is_hit = visit(f"/first-post/{query}", cookie)
        assert (toolbar in page, "utm_source" in page, is_hit) == (False, False, number > 0), (query, cookie)
        assert toolbar in curl(f"/first-post/{query}", "-b", cookie).text

    [post] = json.loads(curl("/wp-json/wp/v2/posts?slug=first-post", *nonce).text)
    curl(f"/wp-json/wp/v2/posts/{post['id']}", *nonce, form={"content": "Changed by the editor"})
    assert "Changed by the editor" in curl("/first-post/").text
    assert "Served by FastCGI" in visit("/first-post/")[0]
    roo("cache", "purge", "localhost/first-post/")
    assert "Changed by the editor" in visit("/first-post/")[0]

    assert "Dashboard" in curl("/wp-admin/").text
    assert get("/wp-admin/", has_password=False).status == 302
    assert not any(visit("/wp-login.php")[1] for _ in range(2))


Path("/etc/wordpress/config-localhost.php").write_text(CONFIG)
serve("WordPress", "/readme.html")
with mariadb():
    assert curl("/").url == f"{ORIGIN}/wp-admin/install.php"
    account = {"user_name": USER, "admin_password": PASSWORD, "admin_password2": PASSWORD}
    site = {"weblog_title": "Blog", "admin_email": "ann@shop.example"}
    assert "Success!" in curl("/wp-admin/install.php?step=2", form=account | site).text

    assert "/wp-login.php" in curl("/wp-admin").url
    assert curl("/wp-login.php", form={"log": USER, "pwd": PASSWORD}).url == f"{ORIGIN}/wp-admin/"

    settings = curl("/wp-admin/options-permalink.php")
    structure = {"selection": "/%postname%/", "permalink_structure": "/%postname%/"}
    curl(settings.url, form={"_wpnonce": hidden_field(settings, "_wpnonce"), **structure})
    nonce = ["-H", "X-WP-Nonce: " + curl("/wp-admin/admin-ajax.php?action=rest-nonce").text]
    post = {"title": "First post", "content": "Served by FastCGI", "status": "publish"}
    link = json.loads(curl("/wp-json/wp/v2/posts", *nonce, form=post, status=201).text)["link"]
    assert link == f"{ORIGIN}/first-post/", link
    assert "Served by FastCGI" in curl(link).text

    image = write_image("noise.png")
    for length in ([], ["-H", "Content-Length:"]):
        media = curl("/wp-json/wp/v2/media", *nonce, *length, "-F", "file=@noise.png", status=201)
        url = json.loads(media.text)["source_url"]
        assert curl(url).body == image

    for name in ("upload.php", "upload.php.bak"):
        (UPLOADS / name).write_text("<?php echo 'ran';")
        curl(f"/wp-content/uploads/{name}", status=404)
    for path in (f"{url}/x.php", "/no-such-post/"):
        curl(path, status=404)

    server = """root /usr/share/wordpress;
        location / { try_files $uri $uri/ /index.php?$args; }
        location /wp-content/ { root /var/lib/wordpress; }"""
    compare(server, "/", "/wp-admin/", "/wp-includes/js/underscore.min.js")

    check_cache(nonce)
