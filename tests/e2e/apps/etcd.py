"""etcdctl writes, watches and saves a snapshot by gRPC."""

import json
import subprocess

from harness import CA, ENVIRONMENT, ORIGIN, PORT, command, free_port, routed, run

LISTENER = f"http://127.0.0.1:{PORT}"
SERVER = [
    "etcd",
    "--logger=zap",
    "--log-level=error",
    f"--listen-client-urls={LISTENER}",
    f"--advertise-client-urls={LISTENER}",
    f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
]
CLIENT = ["etcdctl", f"--endpoints={ORIGIN}", f"--cacert={CA}", "--dial-timeout=60s", "--command-timeout=60s"]

with routed(SERVER, scheme="h2c"):
    run(*CLIENT, "put", "colour", "red")
    words = command("timeout", "180", *CLIENT, "watch", "--rev=1", "colour")
    with subprocess.Popen(words, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as watch:
        try:
            assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "colour\n", "red\n"]
            run(*CLIENT, "put", "colour", "green")
            assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "colour\n", "green\n"]
        finally:
            watch.terminate()
    large = "x" * 1_000_000
    run(*CLIENT, "put", "large", typed=large)
    assert run(*CLIENT, "get", "--print-value-only", "large").strip() == large
    run(*CLIENT, "snapshot", "save", "snapshot.db")
    assert json.loads(run("etcdctl", "snapshot", "status", "--write-out=json", "snapshot.db"))["revision"] == 4
