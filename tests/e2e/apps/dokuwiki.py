"""Logs in to DokuWiki under a stripped prefix, edits a page by its PATH_INFO, and uploads an image."""

import hashlib
from pathlib import Path

from crawl import compare
from harness import ORIGIN, PASSWORD, USER
from php import curl, hidden_field, serve, write_image

CONFIG = """<?php
$conf['savedir'] = '/var/lib/dokuwiki/data';
$conf['useacl'] = 1;
$conf['userewrite'] = 2;
$conf['updatecheck'] = 0;
$conf['dnslookups'] = 0;
"""

Path("/etc/dokuwiki/local.php").write_text(CONFIG)
Path("/etc/dokuwiki/acl.auth.php").write_text("* @ALL 1\n* @user 8\n")
digest = hashlib.sha1(PASSWORD.encode()).hexdigest()
Path("/etc/dokuwiki/users.auth.php").write_text(f"{USER}:{digest}:Ann:ann@shop.example:user\n")
serve("DokuWiki", "/dokuwiki/lib/images/blank.gif")

assert curl("/dokuwiki/").url == f"{ORIGIN}/dokuwiki/doku.php/start"
assert "Logged in as" in curl("/dokuwiki/doku.php", form={"do": "login", "u": USER, "p": PASSWORD}).text
token = hidden_field(curl("/dokuwiki/doku.php/notes?do=edit"), "sectok")
page = curl("/dokuwiki/doku.php/notes", form={"sectok": token, "wikitext": "Served by **FastCGI**", "do[save]": "1"})
assert page.url == f"{ORIGIN}/dokuwiki/doku.php/notes", page.url
assert "<strong>FastCGI</strong>" in page.text

image = write_image("noise.png")
upload = ["-H", "Content-Type: application/octet-stream", "--data-binary", "@noise.png"]
curl(f"/dokuwiki/lib/exe/ajax.php?call=mediaupload&qqfile=noise.png&sectok={token}", *upload)
assert curl("/dokuwiki/lib/exe/fetch.php/noise.png").body == image
assert curl("/dokuwiki/lib/tpl/dokuwiki/images/logo.png").body.startswith(b"\x89PNG")

assert Path("/var/lib/dokuwiki/data/pages/notes.txt").exists()
# The .htaccess of DokuWiki denies VERSION.
for path in ("/dokuwiki/data/pages/notes.txt", "/dokuwiki/install.php", "/dokuwiki/VERSION"):
    curl(path, status=404)

compare("root /usr/share;", "/dokuwiki/", "/dokuwiki/doku.php/wiki:syntax")
