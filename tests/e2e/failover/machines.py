"""Three machines with a public and a private network, in namespaces of their own: `machines.py SCENARIO [WAY...]`.

`bench` counts failed connections while machines fail. The other scenarios check the shipped configurations.
Needs root, and the binary in ROO_BIN.
"""

import contextlib
import http.client
import http.server
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
from roo_tests import until

MISC = Path(__file__).resolve().parents[3] / "misc"
MACHINES = (1, 2, 3)
# The addresses of the shipped files. This process is host 254 of both networks.
PUBLIC, PRIVATE = "203.0.113.", "10.9.1."
SHARED = f"{PUBLIC}10"
TOKEN = "a-token-for-the-failover-test"
TSIG = "a2V5IGZvciB0aGUgZmFpbG92ZXIgdGVzdA=="


def ip(arguments):
    return subprocess.check_output(["ip", *arguments.split()], text=True)


def fetch(address, path="/", host="shop.test", body=None):
    try:
        with contextlib.closing(http.client.HTTPConnection(address, timeout=2)) as client:
            client.request("PUT" if body else "GET", path, body, {"Host": host, "Authorization": f"Bearer {TOKEN}"})
            response = client.getresponse()
            return response.status, response.read()
    except (OSError, http.client.HTTPException):
        return None, b"{}"


def api(machine, path, body=None):
    return fetch(f"{PUBLIC}{machine}:6299", path, "localhost", body)


def serves(address):
    return fetch(address)[0] == 200


def health(machine):
    return fetch(f"{PUBLIC}{machine}", "/.roo/health", "")[0]


def holder():
    holders = [machine for machine in MACHINES if f" {SHARED}/" in ip(f"-n m{machine} address")]
    return holders[0] if len(holders) == 1 else None


def connect(machines, is_connected, networks=("public", "private")):
    for machine in machines:
        for network in networks:
            ip(f"link set {network}{machine} " + (f"master {network}" if is_connected else "nomaster"))


class Application(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")


def create_networks():
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    ip("link set lo up")
    for machine in MACHINES:
        ip(f"netns add m{machine}")
        ip(f"-n m{machine} link set lo up")
    for index, (network, prefix) in enumerate({"public": PUBLIC, "private": PRIVATE}.items()):
        ip(f"link add {network} address 02:00:00:00:01:0{index} up type bridge")
        ip(f"address add {prefix}254/24 dev {network}")
        for machine in MACHINES:
            ip(f"link add {network}{machine} up type veth peer name eth{index} netns m{machine}")
            ip(f"-n m{machine} address add {prefix}{machine}/24 dev eth{index}")
            ip(f"-n m{machine} link set eth{index} up")
    application = http.server.ThreadingHTTPServer((f"{PRIVATE}254", 9000), Application)
    threading.Thread(target=application.serve_forever, daemon=True).start()


class Site(contextlib.ExitStack):
    """A cluster that serves shop.test. `records`, `keepalived` and `haproxy` return the addresses that visitors use."""

    def __init__(self):
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        connect(MACHINES, True)
        ip("neighbour flush all")
        for machine in MACHINES:
            ip(f"-n m{machine} address flush to {SHARED}/32")

    def spawn(self, machine, command):
        prefix = ["ip", "netns", "exec", f"m{machine}"] if machine else []
        with open(self.directory / f"{Path(command[0]).name}{machine}.log", "w") as log:
            process = subprocess.Popen(prefix + command, cwd=self.directory, stdout=log, stderr=log, process_group=0)
        self.callback(process.wait)
        self.callback(os.killpg, process.pid, signal.SIGKILL)
        return process

    def cluster(self, flags=""):
        flags += (
            f" --acme-directory off --secret secret-{TOKEN} --token {TOKEN} --api :6299 --workers 1 --stop-delay 5s"
        )
        flags += " --start-delay 200ms --peers " + ",".join(f"{PRIVATE}{machine}" for machine in MACHINES)
        command = [os.path.abspath(os.environ["ROO_BIN"]), "run", *flags.split()]
        self.nodes = {m: self.spawn(m, [*command, f"--data-dir={m}", f"--raft={PRIVATE}{m}:6300"]) for m in MACHINES}
        until(
            "three voters exist", lambda: all(len(self.status(machine).get("voters", [])) == 3 for machine in MACHINES)
        )
        self.route(9000)

    def status(self, machine):
        return json.loads(api(machine, "/roo/v1/status")[1])

    def route(self, port):
        key, url = "/roo/v1/kv/com.roo.host:shop.test:http", f"http://{PRIVATE}254:{port}"
        until(
            "all machines have the route",
            lambda: api(1, key, url)[0] == 200 and all(api(machine, key)[0] == 200 for machine in MACHINES),
        )

    def records(self):
        self.cluster()
        return [f"{PUBLIC}{machine}" for machine in MACHINES]

    def keepalived(self):
        self.cluster()
        for machine, priority in zip(MACHINES, (200, 120, 40), strict=True):
            file = self.directory / f"keepalived{machine}.conf"
            file.write_text((MISC / "keepalived.conf").read_text().replace("priority 200", f"priority {priority}"))
            self.spawn(machine, f"keepalived -nlPf {file} -p {file}.pid -r {file}.vrrp.pid".split())
            until("one machine has the address", holder)
        until("each machine was a standby", lambda: all(self.standbys(machine) for machine in MACHINES))
        return [SHARED]

    def log(self, machine):
        return (self.directory / f"keepalived{machine}.log").read_text()

    def standbys(self, machine):
        return self.log(machine).count("Entering BACKUP")

    def haproxy(self):
        self.cluster(f"--proxy-protocol-from {PUBLIC}254")
        self.spawn(None, ["haproxy", "-f", str(MISC / "haproxy.cfg")])
        return ["127.0.0.1"]

    def dns(self):
        (self.directory / "example.zone").write_text("@ 60 SOA ns hostmaster 1 60 60 60 1\n@ 60 NS ns.test.\n")
        (self.directory / "knot.conf").write_text(
            f"server:\n rundir: {self.directory}\n listen: {PUBLIC}254@53\ndatabase:\n storage: {self.directory}\n"
            f"key:\n - id: roo\n   algorithm: hmac-sha256\n   secret: {TSIG}\n"
            "acl:\n - id: roo\n   key: roo\n   action: update\n"
            f"zone:\n - domain: example\n   storage: {self.directory}\n   acl: roo\n"
        )
        self.spawn(None, ["knotd", "-c", "knot.conf"])
        provider = f"--acme-dns rfc2136:{PUBLIC}254 --acme-dns-key roo --acme-dns-secret {TSIG}"
        self.cluster(f"{provider} --failover-dns edge.example={PUBLIC}1,{PUBLIC}2,{PUBLIC}3")


def stays(machine, status):
    """Spans several of the node's probes, and of keepalived's elections."""
    for _ in range(20):
        assert until("the health check responds", lambda: health(machine)) == status
        time.sleep(0.15)


def test():
    with Site() as site:
        site.keepalived()
        until(
            "the route is accepted",
            lambda: api(1, "/roo/v1/kv/com.roo.host:stopped.test:http", "http://127.0.0.1:9")[0] == 200,
        )
        first = until("one machine has the address", holder)
        connect([first], False, ["private"])
        until(
            "another machine serves the address",
            lambda: health(first) == 503 and holder() not in (first, None) and serves(SHARED),
        )
        stays(first, 503)

        standbys = site.standbys(first)
        connect([first], True)
        until("the machine is a standby again", lambda: site.standbys(first) > standbys)
        stays(first, 200)
        # On a busy machine a check may time out, which moves the address too.
        assert holder() != first or any(
            "Entering FAULT" in site.log(m).partition("MASTER")[2] for m in MACHINES if m != first
        )

        # The last node keeps its visitors, even while its application refuses connections.
        site.route(9)
        connect([machine for machine in MACHINES if machine != first], False)
        until(
            "the node is healthy without being ready",
            lambda: api(first, "/readyz")[0] == 503 and fetch(SHARED, "/.roo/health", "")[0] == 200,
        )
        stays(first, 200)


def floating_ip():
    """With the manual's lines. A cloud sends the address to the machine that has called its API last."""
    manual = (MISC.parent / "docs/how-to/survive-a-machine-failure.md").read_text()
    lines = next(block for block in re.findall(r"```ini\n(.*?)```", manual, re.DOTALL) if "take-address" in block)
    with Site() as site:
        cloud = site.directory / "cloud"
        cloud.touch()
        for machine, priority in ((1, 200), (2, 120)):
            script, file = site.directory / f"take{machine}", site.directory / f"keepalived{machine}.conf"
            script.write_text(f"#!/bin/sh\necho {machine} > {cloud}\n")
            script.chmod(0o755)
            own = re.sub(r"\{.*?\}", f"{{\n{PUBLIC}{3 - machine}\n}}", lines, flags=re.DOTALL)
            own = own.replace("/usr/local/bin/take-address", str(script))
            text = (MISC / "keepalived.conf").read_text().replace("priority 200", f"priority {priority}\n{own}")
            file.write_text(re.sub(r"(?<=script )\".*\"", '"/bin/true"', text))
            site.spawn(machine, f"keepalived -nlPf {file} -p {file}.pid -r {file}.vrrp.pid".split())
            until("the first machine has the address", lambda machine=machine: site.standbys(machine) and holder() == 1)
        connect([1], False)
        until("the cloud has moved the address", lambda: cloud.read_text() == "2\n")
        connect([1], True)
        until("the cloud follows the address", lambda: cloud.read_text() == f"{holder()}\n")


def dead_machine():
    with Site() as site:
        site.spawn(1, single_node("--proxy-protocol-from", f"{PUBLIC}254"))
        haproxy = site.spawn(None, ["haproxy", "-f", str(MISC / "haproxy.cfg")])
        until("the load balancer passes its check", lambda: fetch("127.0.0.1", "/.roo/health", "")[0] == 200)
        assert Path(f"/proc/{haproxy.pid}/status").read_text().split("Uid:")[1].split()[0] != "0"
        client = http.client.HTTPConnection("127.0.0.1", timeout=60)

        def check():
            with contextlib.suppress(ConnectionError):
                client.request("GET", "/.roo/health")
                return client.getresponse().read() == b""
            client.close()

        until("the check passes", check)
        connect([1], False)
        assert not check()


def ipv6_only():
    """The name's IPv4 address has no route, and its first IPv6 address refuses connections."""
    with Site() as site:
        subprocess.run([MISC / "rootfs.sh", "/usr/bin/true", site.directory], check=True)
        (site.directory / "etc/hosts").write_text("192.0.2.5 app.test\n2001:db8::4 app.test\n2001:db8::5 app.test\n")
        for name in ("/etc/hosts", "/etc/host.conf"):
            subprocess.run(["mount", "--bind", f"{site.directory}{name}", name], check=True)
        for host in (4, 5):
            ip(f"-n m1 address add 2001:db8::{host} dev lo")
        site.spawn(1, [sys.executable, "-m", "http.server", "-b", "2001:db8::5", "9000"])
        site.spawn(1, single_node())
        route = json.dumps({"to": "http://app.test:9000"})
        until("the route is accepted", lambda: api(1, "/roo/v1/kv/com.roo.host:shop.test:http", route)[0] == 200)
        until("the site is served", lambda: serves(f"{PUBLIC}1"))


def single_node(*flags):
    own = f"--acme-directory off --token {TOKEN} --api :6299 --workers 1 --start-delay 200ms --data-dir data"
    return [os.path.abspath(os.environ["ROO_BIN"]), "run", *own.split(), *flags]


FAULTS = {
    "a machine loses power": lambda _: connect([1], False),
    "Roo is stopped": lambda node: os.kill(node.pid, signal.SIGTERM),
    "Roo is frozen": lambda node: os.kill(node.pid, signal.SIGSTOP),
    "its private network fails": lambda _: connect([1], False, ["private"]),
    "the other two lose power": lambda _: connect([2, 3], False),
}


def failed_connections(way, fault):
    with Site() as site, ThreadPoolExecutor(50) as pool:
        addresses = getattr(site, way)()
        until("all addresses serve the site", lambda: all(map(serves, addresses * 3)))
        fault(site.nodes[1])
        visits = []
        for number in range(150):
            visits.append(pool.submit(serves, addresses[number % len(addresses)]))
            time.sleep(0.1)
        served = [visit.result() for visit in visits]
    return f"{served.count(False)}" + "*" * (False in served[-3:])


def seconds_until_withdrawn(is_leader):
    def published():
        return subprocess.check_output(["kdig", f"@{PUBLIC}254", "+short", "edge.example"], text=True).split()

    with Site() as site:
        site.dns()
        until("all addresses are published", lambda: len(published()) == 3)
        machine = next(machine for machine in MACHINES if (site.status(machine)["role"] == "leader") == is_leader)
        connect([machine], False)
        began = time.monotonic()
        until("the address is withdrawn", lambda: f"{PUBLIC}{machine}" not in published())
        return time.monotonic() - began


def bench(*ways):
    ways = ways or ("records", "keepalived", "haproxy")
    print(f"| failed of 150 in 15 s; * and it goes on | {' | '.join(ways)} |\n|---|" + "--:|" * len(ways))
    for name, fault in FAULTS.items():
        print(f"| {name} | {' | '.join(failed_connections(way, fault) for way in ways)} |", flush=True)
    print(f"\nWithdrawn from DNS: a follower after {seconds_until_withdrawn(False):.1f} s", end="")
    print(f", the leader after {seconds_until_withdrawn(True):.1f} s")


if sys.argv[1] != "--inside":
    os.environ["PATH"] += ":/usr/sbin"
    os.execvp(
        "unshare",
        ["unshare", "-nmpf", "--kill-child", "--mount-proc", sys.executable, __file__, "--inside", *sys.argv[1:]],
    )
create_networks()
{it.__name__: it for it in (test, floating_ip, dead_machine, ipv6_only, bench)}[sys.argv[2]](*sys.argv[3:])
