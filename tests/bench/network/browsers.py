"""Opens a URL in a headless browser with a new profile. The page reports its own figures, so no driver is needed."""

import base64
import contextlib
import hashlib
import json
import subprocess
import time
from pathlib import Path

from network import HOST, SERVER, Network
from proxies import program

START_PAGE = """<p>Starting<script>
setInterval(() => document.head.append(Object.assign(document.createElement("script"), {src: "go.js?" + Date.now()})), 300)
</script>"""

IDLE_INTERVAL_SECONDS = 0.5
IDLE_TICKS_MAX = 8
START_INTERVALS_MAX = 40


def cpu_ticks(process_group: int) -> int:
    ticks = 0
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            fields = stat.read_text().rpartition(")")[2].split()
            group, user, system = (int(fields[index]) for index in (2, 11, 12))
            ticks += user + system if group == process_group else 0
    return ticks


def visit(network: Network, command: list[str], url: str) -> None:
    """Starts the browser on a local page, and sends it to the URL once its start no longer takes CPU time."""
    browser = network.start([*command, "file://" + network.write("start.html", START_PAGE)])
    for _ in range(START_INTERVALS_MAX):
        before = cpu_ticks(browser.pid)
        time.sleep(IDLE_INTERVAL_SECONDS)
        if cpu_ticks(browser.pid) - before <= IDLE_TICKS_MAX:
            break
    network.write("go.js", f"window.target ??= location = {json.dumps(url)}")


def chromium(network: Network, url: str, uses_http3: bool) -> None:
    export = ["openssl", "pkey", "-in", f"{network.assets}/site.pem.key", "-pubout", "-outform", "DER"]
    key_hash = base64.b64encode(hashlib.sha256(subprocess.check_output(export)).digest()).decode()

    flags = [
        "--headless",
        "--no-sandbox",
        "--no-proxy-server",
        "--disable-gpu",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-extensions",
        "--window-size=1280,800",
        # Without it, a headless browser exits after the first page.
        "--remote-debugging-port=0",
        f"--user-data-dir={network.directory}/profile",
        f"--host-resolver-rules=MAP {HOST} {SERVER}, MAP * ~NOTFOUND",
        f"--ignore-certificate-errors-spki-list={key_hash}",
        f"--origin-to-force-quic-on={HOST}:443" if uses_http3 else "--disable-quic",
    ]
    visit(network, [program("chromium"), *flags], url)


def firefox(network: Network, url: str, uses_http3: bool) -> None:
    profile = network.directory / "profile"
    profile.mkdir()
    trust = ["-A", "-n", "benchmark", "-t", "C,,", "-i", f"{network.assets}/ca.pem", "-d", f"sql:{profile}"]
    subprocess.run([program("certutil"), *trust], check=True)

    preferences = {
        "browser.newtabpage.enabled": False,
        "browser.preonboarding.enabled": False,
        "datareporting.policy.dataSubmissionEnabled": False,
        "network.manage-offline-status": False,
        "network.proxy.type": 0,
        "network.http.http3.enable": uses_http3,
        "network.http.http3.disable_when_third_party_roots_found": False,
        "network.http.http3.alt-svc-mapping-for-testing": f"{HOST};h3=:443" if uses_http3 else "",
        "network.http.http3.force-use-alt-svc-mapping-for-testing": uses_http3,
        # Otherwise TCP races with QUIC, and may win.
        "network.http.http3.backup_timer_delay": 0,
    }
    lines = [f'user_pref("{name}", {json.dumps(value)});\n' for name, value in preferences.items()]
    network.write("profile/user.js", "".join(lines))

    # Firefox cannot map a single name to an address, so it gets a hosts file of its own.
    hosts = network.write("hosts", f"{SERVER} {HOST}\n")
    with_hosts = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts]
    flags = ["--headless", "--no-remote", "--profile", str(profile)]
    visit(network, [*with_hosts, program("firefox-esr"), *flags], url)


BROWSERS = {"chromium": chromium, "firefox": firefox}
