"""Logs in to DokuWiki under a stripped prefix, edits a page by its PATH_INFO, and uploads an image."""

import hashlib
import shutil

from harness import ORIGIN, PASSWORD, USER, run
from php import ROOT, add_rule, curl, hidden_field, serve, write_image

CONFIG = f"""<?php
$conf['savedir'] = '{ROOT}/data';
$conf['useacl'] = 1;
$conf['userewrite'] = 2;
$conf['updatecheck'] = 0;
$conf['dnslookups'] = 0;
"""

# The layout of DokuWiki's own archive, which has the configuration and the pages in the root.
run("cp", "-rL", "/usr/share/dokuwiki", ROOT)
(ROOT / "inc/preload.php").unlink()
shutil.copytree("/etc/dokuwiki", ROOT / "conf", ignore=shutil.ignore_patterns("*.auth.php"))
for name in ("attic", "cache", "index", "locks", "log", "media", "media_attic", "media_meta", "meta", "pages", "tmp"):
    (ROOT / "data" / name).mkdir(parents=True)
(ROOT / "conf/local.php").write_text(CONFIG)
(ROOT / "conf/acl.auth.php").write_text("* @ALL 1\n* @user 8\n")
digest = hashlib.sha1(PASSWORD.encode()).hexdigest()
(ROOT / "conf/users.auth.php").write_text(f"{USER}:{digest}:Ann:ann@shop.example:user\n")
add_rule("/wiki/data/", respond={"status": 404})
serve("/wiki", strip_prefix=True, fastcgi={"scripts": r"^/(lib/exe/)?[a-z]+\.php$"})

assert curl("/wiki/").url == f"{ORIGIN}/wiki/doku.php/start"
assert "Logged in as" in curl("/wiki/doku.php", form={"do": "login", "u": USER, "p": PASSWORD}).text
token = hidden_field(curl("/wiki/doku.php/notes?do=edit"), "sectok")
page = curl("/wiki/doku.php/notes", form={"sectok": token, "wikitext": "Served by **FastCGI**", "do[save]": "1"})
assert page.url == f"{ORIGIN}/wiki/doku.php/notes", page.url
assert "<strong>FastCGI</strong>" in page.text

image = write_image("noise.png")
upload = ["-H", "Content-Type: application/octet-stream", "--data-binary", "@noise.png"]
curl(f"/wiki/lib/exe/ajax.php?call=mediaupload&qqfile=noise.png&sectok={token}", *upload)
assert curl("/wiki/lib/exe/fetch.php/noise.png").body == image
assert curl("/wiki/lib/tpl/dokuwiki/images/logo.png").body.startswith(b"\x89PNG")

assert (ROOT / "data/pages/notes.txt").exists()
for path in ("/wiki/data/pages/notes.txt", "/wiki/conf/users.auth.php"):
    curl(path, status=404)
