"""svn commits to Apache and checks out. `svn copy` needs the remedy in the troubleshooting page."""

import os
import re
import tempfile
from pathlib import Path

from harness import CA, HERE, ORIGIN, PORT, routed, run

MODULES = ["mpm_event", "authz_core", "dav", "dav_svn"]
PAGE = (Path(__file__).parents[3] / "docs/how-to/troubleshooting.md").read_text()
REMEDY = re.search("`(ServerName .*?)`", PAGE)[1].replace("dav.example", "localhost")
URL = f"{ORIGIN}/svn"


def apache(server_name):
    lines = [f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in MODULES]
    lines += [server_name, f"Listen 127.0.0.1:{PORT}", f"PidFile {HERE}/pid", "ErrorLog error.log", "User nobody"]
    lines += ["Group nogroup", "<Location /svn>", "DAV svn", f"SVNPath {repository}", "</Location>"]
    (HERE / "apache.conf").write_text("\n".join(lines) + "\n")
    return routed(["apache2", "-d", HERE, "-f", "apache.conf", "-DFOREGROUND"])


def svn(*words):
    return run("svn", "--non-interactive", f"--config-option=servers:global:ssl-authority-files={CA}", *words)


# Apache does not run as root, and may not enter the test's directory.
with tempfile.TemporaryDirectory() as repository:
    run("svnadmin", "create", repository)
    run("chmod", "-R", "a+rwX", repository)
    blob = os.urandom(8 << 20)
    with apache("ServerName localhost"):
        svn("checkout", URL, "work")
        (HERE / "work/a b%.bin").write_bytes(blob)
        svn("add", "work/a b%.bin")
        svn("commit", "-m", "First", "work")
        try:
            refusal = svn("copy", "-m", "Tag", URL, f"{URL}/tag")
        except AssertionError as error:
            refusal = str(error)
        assert "502" in refusal, refusal
    with apache(REMEDY):
        svn("copy", "-m", "Tag", URL, f"{URL}/tag")
        svn("move", "-m", "Rename", f"{URL}/tag", f"{URL}/release")
        svn("checkout", f"{URL}/release", "copy")
        assert (HERE / "copy/a b%.bin").read_bytes() == blob
