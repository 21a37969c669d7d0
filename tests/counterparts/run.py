"""Roo against real CAs, name servers, an identity provider and a client generator: `run.py BINARY [SCENARIO...]`.

Needs root and `misc/install.sh counterparts`. Everything runs in namespaces that have only loopback.
"""

import os
import subprocess
import sys
import traceback

import api_client
import cas
import name_servers
import sign_on
from world import PRIMARY, SECONDARY, World, run

SCENARIOS = [
    cas.step_ca,
    cas.acme2certifier,
    name_servers.bind,
    name_servers.powerdns,
    sign_on.lemonldap,
    api_client.openapi_python_client,
]


def main(binary, *names):
    by_name = {scenario.__name__: scenario for scenario in SCENARIOS}
    if set(names) - set(by_name):
        sys.exit(f"unknown scenario: expected {', '.join(by_name)}")
    run("ip", "link", "set", "lo", "up")
    for address in (PRIMARY, SECONDARY):
        run("ip", "address", "add", address, "dev", "lo")
    names, failed = names or list(by_name), 0
    for name in names:
        with World(binary) as world:
            try:
                by_name[name](world)
                print(f"ok     {name}", flush=True)
            except (AssertionError, OSError, subprocess.SubprocessError):
                failed += 1
                print(f"{world.logs()}\n{traceback.format_exc()}FAILED {name}", flush=True)
    print(f"{len(names) - failed} passed, {failed} failed")
    return failed


if len(sys.argv) < 2:
    sys.exit(__doc__)
if sys.argv[1] != "--inside":
    unshare = ["unshare", "-nmpf", "--kill-child", "--mount-proc"]
    command = [sys.executable, "-B", __file__, "--inside", os.path.abspath(sys.argv[1]), *sys.argv[2:]]
    os.execvpe("unshare", unshare + command, {"PATH": os.environ["PATH"] + ":/usr/sbin", "HOME": os.environ["HOME"]})
sys.exit(main(*sys.argv[2:]))
