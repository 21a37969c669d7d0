"""Draws sequences of starts, restores, changes of followed files and container events on one node.

During and after each step, a request that was refused is still refused, unless the step removed or widened that very
guard. For policies with `hosts` a model says which requests they guard. For a rule's own guard, an observed refusal
does. Routing itself is checked in process, by `roo-proxy/tests/behaviour/together`.

    ROO_SEED=1 misc/isolate.sh python3 -B tests/e2e/guards/sequences.py target/debug/roo

A round has each step once, in a drawn order. ROO_SOAK_MINUTES repeats rounds for that long.
"""

import collections
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import posixpath
import random
import re
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse

from world import CONTAINER_ADDRESS, Engine, NodeProcess, Stuck, application, request, until

ROUNDS = 2
ANN, BOB = (name + ":{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=" for name in ("ann", "bob"))
LAN, LAN_CLIENT, OTHER_CLIENT = "127.0.9.0/24", "127.0.9.9", "127.0.0.1"
LOGIN, LAN_ONLY = {"auth": {"basic": [ANN]}}, {"allow_clients": [LAN]}
HOSTS = ["a.test", "b.test", "x.w.test", "*.w.test", "*"]
NAMES = ["a.test", "b.test", "x.w.test", "y.w.test", "other.test"]
PREFIXES = ["", "/api", "/api/admin"]
CHALLENGE = "/.well-known/acme-challenge/x"
PATHS = ["/", "/api/x", "/api/admin/x", "/healthz", "/healthz/../x", "/api/%2e%2e/x", "//api/admin/x", CHALLENGE]
EXCEPTIONS = ["b.test", "x.w.test", "*/healthz", "a.test/api", "*.w.test/api/admin", LAN]

Probe = collections.namedtuple("Probe", "name path client")
Rule = collections.namedtuple("Rule", "host prefix is_canary", defaults=[False])
PROBES = [Probe(*parts) for parts in itertools.product(NAMES, PATHS, [OTHER_CLIENT, LAN_CLIENT])]


def key(rule):
    return f"{rule.host}:http" + (rule.prefix + "/") * bool(rule.prefix or rule.is_canary) + ";canary" * rule.is_canary


def has_name(host, name):
    return host in ("*", name) or host.startswith("*.") and name.endswith(host[1:])


def is_below(path, prefix):
    return (path + "/").startswith(prefix + "/")


def resolved(path):
    """The path as an application reads it."""
    return posixpath.normpath(re.sub("/+", "/", urllib.parse.unquote(path)))


def guards(document, probe):
    return "basic" in document.get("auth", ()) or "allow_clients" in document and probe.client != LAN_CLIENT


def covers(policy, probe):
    def excepts(item):
        host, slash, path = item.partition("/")
        if item == LAN:
            return probe.client == LAN_CLIENT
        return has_name(host, probe.name) and is_below(resolved(probe.path), slash + path)

    return any(has_name(host, probe.name) for host in policy["hosts"]) and not any(map(excepts, policy["except"]))


class Run:
    def __init__(self, binary, folder, seed):
        self.random, self.files = random.Random(seed), folder / "files"
        self.engine = Engine(folder / "engine.sock")
        self.node = NodeProcess(binary, folder, self.engine)
        self.ports = {host: application(host) for host in HOSTS}
        self.file_rules, self.file_policies, self.containers, self.version = {}, {}, {}, 0
        # The requests that the own guard of a rule has refused, each with that rule.
        self.refused = {}
        self.log, self.violations, self.statuses = [], {}, collections.Counter()

    # ---- the rules ----

    def guarded(self):
        policies = self.file_policies.values()
        return {probe for probe in PROBES if any(guards(one, probe) and covers(one, probe) for one in policies)}

    def send(self, probe, timeout=60):
        return request(self.node.http, probe.path, {"Host": probe.name}, probe.client, timeout)

    def explain(self, probe):
        query = urllib.parse.urlencode({"url": f"http://{probe.name}{probe.path}", "client": probe.client})
        return self.node.get("/roo/v1/explain?" + query)

    def violate(self, kind, probe, detail):
        kind = "a challenge path is open" if probe.path == CHALLENGE else kind
        self.violations.setdefault(kind, f"step {len(self.log)}, {probe}: {detail}")

    def check_served(self, when, probe, body, guarded):
        if probe in guarded:
            self.violate(f"a policy is skipped {when}", probe, f"200 from {body}")
        elif probe in self.refused and self.refused[probe].host == body:
            self.violate(f"a rule's guard is skipped {when}", probe, f"200 past {key(self.refused[probe])}")

    def take(self, step):
        before, served, is_done = self.guarded(), {}, threading.Event()
        watched = [probe for probe in PROBES if probe in before or probe in self.refused]
        self.random.shuffle(watched)

        def watch():
            for probe in itertools.takewhile(lambda _: not is_done.wait(0.005), itertools.cycle(watched)):
                with contextlib.suppress(OSError, http.client.HTTPException):
                    status, body = self.send(probe, 0.5)
                    served.update({probe: body} if status == 200 else {})

        self.log.append(step.__name__)
        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            step()
        finally:
            is_done.set()
            watcher.join()
        after = self.guarded()
        for probe, body in served.items():
            self.check_served("during " + step.__name__, probe, body, before & after)
        for probe in PROBES:
            status, body = self.send(probe)
            self.statuses[status] += 1
            if status == 200:
                self.check_served("after " + step.__name__, probe, body, after)
        for probe in self.random.sample(PROBES, 20):
            self.record_refusal(probe)

    def record_refusal(self, probe: Probe) -> None:
        origin = (self.explain(probe).get("route") or {}).get("origin")
        if origin and self.send(probe)[0] in (401, 403):
            document = self.node.get("/roo/v1/routes/" + urllib.parse.quote(origin, safe="")).get("route") or {}
            host, prefix = re.fullmatch(r"(.*):http(.*?)/?(?:;.*)?", origin).groups()
            if guards(document, probe) and ";" not in origin:
                self.refused[probe] = Rule(host, prefix)

    def forget(self, is_gone):
        self.refused = {probe: rule for probe, rule in self.refused.items() if not is_gone(probe, rule)}

    def changes(self, rule):
        """The rule is written or removed, and so decides again on the requests that it matches."""
        if not rule.is_canary:
            self.forget(lambda probe, _: has_name(rule.host, probe.name) and is_below(probe.path, rule.prefix))

    # ---- drawing ----

    def note(self, *details):
        self.log[-1] += " " + " ".join(map(str, details))

    def maybe(self, chance, value):
        return value if self.random.random() < chance else {}

    def draw_rule(self, writer):
        """A file and a label may name the same rule."""
        rules = [Rule(host, prefix) for host in HOSTS for prefix in PREFIXES if host != "*" or writer == "file"]
        rule = self.random.choices(rules, [1 if rule.prefix else 3 for rule in rules])[0]
        return rule._replace(is_canary=self.random.random() < 0.2)

    def draw_route(self, rule):
        to = {"to": f"http://{CONTAINER_ADDRESS}:{self.ports.get(rule.host, 9)}", **self.maybe(0.3, {"cache": True})}
        route = {**(self.maybe(0.15, {"respond": rule.host}) or to), **self.maybe(0.15, {"strip_prefix": True})}
        if rule.is_canary:
            return {**route, "weight": 50}
        other_user = {"auth": {"basic": [BOB]}}
        return route | self.random.choices([{}, LOGIN, LAN_ONLY, other_user, {"auth": "none"}], [8, 4, 3, 1, 2])[0]

    def draw_policy(self):
        hosts = self.random.choice([["*"], ["*"], ["*.w.test"], ["a.test", "y.w.test"], ["b.test", "other.test"]])
        settings = self.random.choice([LOGIN, LOGIN, LAN_ONLY, {"compress": True}])
        return {"hosts": hosts, "except": self.random.sample(EXCEPTIONS, self.random.randrange(4)), **settings}

    # ---- followed files ----

    def write(self, name, content):
        (self.files / ".new").write_text(json.dumps(content))
        (self.files / ".new").rename(self.files / name)

    def write_files(self):
        self.version += 1
        self.write("login.yml", {"policies": self.file_policies})
        routes = {key(rule): route for rule, route in self.file_rules.items()}
        self.write("sites.yml", {"routes": {**routes, "version.test:http": {"respond": str(self.version)}}})

    def await_files(self):
        def is_applied():
            route = self.node.get("/roo/v1/routes/version.test:http").get("route")
            return route and route["respond"]["body"] == str(self.version)

        until("the files are applied", is_applied)

    def edit_sites(self):
        for rule in [self.draw_rule("file") for _ in range(2)]:
            self.changes(rule)
            self.file_rules[rule] = self.draw_route(rule)
            if self.random.random() < 0.25:
                del self.file_rules[rule]
            self.note(key(rule), json.dumps(self.file_rules.get(rule)))
        self.write_files()
        self.await_files()
        self.await_containers()

    def edit_login(self):
        """The policy may get another name in the same change."""
        self.file_policies = self.maybe(0.85, {self.random.choice(["all", "every"]): self.draw_policy()})
        self.note(json.dumps(self.file_policies))
        self.write_files()
        self.await_files()

    def empty_a_file(self):
        name, keeps_data = self.random.choice(["login.yml", "login.yml", "sites.yml"]), self.random.random() < 0.7
        self.note(name, keeps_data)
        (self.files / name).write_text(self.random.choice(["", "# generated\n"]))
        if not keeps_data:
            self.lose_data()
            self.node.start()
        with contextlib.suppress(Stuck):
            until("the file is reported", lambda: name in json.dumps(self.node.get("/roo/v1/attention")), 4)
        self.write_files()
        self.await_start()

    # ---- containers ----

    def await_containers(self):
        def are_routed():
            sources = {route.get("source") for route in self.node.get("/roo/v1/routes")}
            running = {name for name, one in self.engine.containers.items() if one["State"] == "running"}
            running -= {name for name, rule in self.containers.items() if rule in self.file_rules}
            listed = {source.partition(":")[2] for source in sources if source and source.startswith("container:")}
            return running <= listed <= set(self.engine.containers)

        until("the containers have their routes", are_routed)

    def start_container(self, rule=None, guard=None):
        rule = rule or self.draw_rule("labels")
        name = re.sub(r"\W+", "-", "app " + key(rule).replace("*", "any")).strip("-")
        if name in self.containers:
            self.remove_container(name)
        labels = {"roo.host": rule.host, "roo.origin.scheme": "http", "roo.port": str(self.ports.get(rule.host, 9))}
        labels |= {"roo.timeout.replacement": "10ms", **self.maybe(0.3, {"roo.cache": "true"})}
        labels |= {"roo.path": rule.prefix} if rule.prefix else {}
        guard = (
            self.random.choice([{}, {"roo.auth.basic": ANN}, {"roo.clients.allow": LAN}]) if guard is None else guard
        )
        labels |= {"roo.weight": "50"} if rule.is_canary else guard
        self.note(name, json.dumps(labels))
        self.changes(rule)
        self.engine.start(name, labels)
        self.containers[name] = rule
        self.await_containers()

    def exit_container(self):
        for name in self.random.sample(sorted(self.containers), min(1, len(self.containers))):
            self.note(name)
            self.engine.exit(name)

    def remove_container(self, chosen=None):
        for name in [chosen] if chosen else self.random.sample(sorted(self.containers), len(self.containers) > 2):
            self.note("removes", name)
            self.changes(self.containers.pop(name))
            self.engine.remove(name)
            self.await_containers()

    # ---- starts ----

    def await_start(self):
        until("the node is ready", self.node.is_ready)
        self.await_files()
        self.await_containers()

    def forget_stopped_containers(self):
        """A new node makes no route for a container that it has never seen running."""
        for name in [name for name, one in self.engine.containers.items() if one["State"] == "exited"]:
            self.changes(self.containers.pop(name))
            self.engine.remove(name)

    def lose_data(self):
        self.node.kill(keeps_data=False)
        self.forget_stopped_containers()

    def restart(self):
        self.node.kill()
        self.node.start()
        self.await_start()

    def restart_without_data(self):
        self.lose_data()
        self.node.start()
        self.await_start()

    def restore(self):
        (self.node.folder / "backup").unlink(missing_ok=True)
        self.node.must_run("backup", "backup")
        self.node.kill(keeps_data=False)
        self.forget_stopped_containers()
        self.node.start("--await-restore")
        self.await_containers()
        if self.random.random() < 0.3:
            self.node.kill()
            self.node.start("--await-restore")
        # An operator takes a while.
        time.sleep(0.5)
        self.node.must_run("restore", "backup")
        self.await_start()

    def begin(self):
        self.log.append("begin")
        self.files.mkdir()
        self.file_policies = {"all": {"hosts": ["*"], "except": [], **LOGIN}}
        self.file_rules = {Rule("b.test", ""): {"respond": "b.test"}}
        self.write_files()
        self.node.start()
        self.start_container(Rule("a.test", ""), {})
        self.start_container(Rule("b.test", ""), {})
        self.await_start()

    def rounds(self, seconds):
        starts = [self.empty_a_file, self.restore, self.restart_without_data]
        steps = [*starts, self.restart, self.exit_container, self.remove_container]
        steps += [self.edit_login, self.edit_sites, self.start_container] * 2
        deadline = time.monotonic() + seconds
        self.begin()
        # A login for all sites over a container is the state in which a start can do the most harm.
        for step in starts:
            self.take(step)
        for number in itertools.count():
            if self.violations or number >= ROUNDS and time.monotonic() > deadline:
                return
            for step in self.random.sample(steps, len(steps)):
                self.take(step)


def main():
    seed = int(os.environ.get("ROO_SEED") or random.randrange(2**32))
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if subprocess.check_output(["ip", "route", "show", "default"]):
        sys.exit("run this in a network namespace that has only loopback: misc/isolate.sh")
    # Roo takes the addresses of containers from directly connected networks.
    subprocess.run(["ip", "route", "replace", "127.0.0.0/8", "dev", "lo"], check=True)
    with tempfile.TemporaryDirectory() as folder:
        run = Run(os.path.abspath(sys.argv[1]), pathlib.Path(folder), seed)
        try:
            run.rounds(60 * float(os.environ.get("ROO_SOAK_MINUTES", "0")))
        except (Stuck, OSError) as error:
            run.violations["the run is stuck"] = f"{error!r}\n{pathlib.Path(folder, 'log').read_text()[-4000:]}"
        finally:
            run.node.kill()
    if not run.violations and min(run.statuses[200], run.statuses[401]) < 20:
        run.violations["too few responses were checked"] = ""
    print(f"ROO_SEED={seed}: {len(run.log)} steps, statuses {dict(run.statuses)}")
    if run.violations:
        print(*(f"{number} {step}" for number, step in list(enumerate(run.log, 1))[-60:]), sep="\n")
        sys.exit("\n".join(f"{kind}: {detail}" for kind, detail in run.violations.items()))


if __name__ == "__main__":
    main()
