"""Installs MediaWiki on SQLite, logs in, writes an article with the name of a hidden directory, and uploads an image."""

import json
from pathlib import Path

from crawl import compare
from harness import HERE, ORIGIN, USER, run
from php import curl, serve, write_image

PASSWORD = "open sesame, 40 thieves"


def api(*options, **form):
    return json.loads(curl("/api.php?format=json", *options, form=form).text)


def token(kind):
    return api(action="query", meta="tokens", type=kind)["query"]["tokens"][f"{kind}token"]


settings = Path("/etc/mediawiki/LocalSettings.php")
settings.unlink(missing_ok=True)
site = [f"--server={ORIGIN}", "--scriptpath=", "--confpath=/etc/mediawiki", f"--pass={PASSWORD}", "Wiki", USER]
run("php", "/var/lib/mediawiki/maintenance/install.php", "--dbtype=sqlite", f"--dbpath={HERE}/db", *site)
features = "$wgEnableUploads = true; $wgUsePathInfo = true; $wgPingback = false;"
# Without caches, each request reads the messages and compiles its stylesheets again.
caches = f"$wgMainCacheType = CACHE_DB; $wgCacheDirectory = '{HERE}/cache'; $wgJobRunRate = 0;"
settings.write_text(settings.read_text() + features + caches)
serve("MediaWiki", "/resources/assets/poweredby_mediawiki_88x31.png")

assert curl("/").url == f"{ORIGIN}/index.php/Main_Page"
login = api(action="clientlogin", username=USER, password=PASSWORD, logintoken=token("login"), loginreturnurl=ORIGIN)
assert login["clientlogin"]["status"] == "PASS", login
image = write_image("noise.png")
upload = api("-Faction=upload", "-Ffilename=Noise.png", "-Ffile=@noise.png", "--form-string", f"token={token('csrf')}")
assert curl(upload["upload"]["imageinfo"]["url"]).body == image
api(action="edit", title="Maintenance", text="Served by FastCGI [[File:Noise.png]]", token=token("csrf"))
assert "Served by FastCGI" in curl("/index.php/Maintenance").text
for path in ("/maintenance/tables.sql", "/LocalSettings.php"):
    curl(path, status=404)

compare("root /var/lib/mediawiki;", "/", "/index.php/Maintenance")
