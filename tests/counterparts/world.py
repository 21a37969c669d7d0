"""The directory and the processes of one scenario."""

import contextlib
import functools
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
import roo_tests

PRIMARY, SECONDARY = "127.0.0.51", "127.0.0.52"
TIMEOUT = 90
# A failed command is retried too.
until = functools.partial(roo_tests.until, retried=(AssertionError, OSError))


def run(*command, cwd=None):
    done = subprocess.run(
        list(map(str, command)), check=False, cwd=cwd, capture_output=True, text=True, timeout=TIMEOUT
    )
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


class World(contextlib.ExitStack):
    def __init__(self, binary):
        super().__init__()
        self.binary = binary
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        run("mount", "--bind", self.write("resolv.conf", f"nameserver {SECONDARY}\n"), "/etc/resolv.conf")
        self.callback(run, "umount", "/etc/resolv.conf")

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def run(self, *command):
        return run(*command, cwd=self.directory)

    def spawn(self, name, *command, **variables):
        """Returns a function that kills the process."""
        environment = {**os.environ, "HOME": str(self.directory), **{key: str(it) for key, it in variables.items()}}
        with open(self.directory / f"{name}.log", "w") as log:
            process = subprocess.Popen(
                list(map(str, command)), cwd=self.directory, env=environment, stdout=log, stderr=log, process_group=0
            )

        def kill():
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

        self.callback(kill)
        return kill

    def logs(self):
        files = sorted(self.directory.glob("*.log"))
        return "\n".join(f"{file.stem}: {line[:400]}" for file in files for line in file.read_text().splitlines()[-25:])

    def start_roo(self, *flags, **variables):
        listeners = ["--http", "127.0.0.1:80", "--https", "127.0.0.1:443", "--workers", "1", "--start-delay", "200ms"]
        self.spawn(
            "roo", self.binary, "run", "--data-dir", "roo-data", "--api-locked=false", *listeners, *flags, **variables
        )
        until("Roo", lambda: self.run("curl", "-fsS", "http://127.0.0.1:6299/readyz") is not None)

    def roo(self, *words):
        return self.run(self.binary, *words)

    def self_signed(self, name, *options):
        """Writes NAME.key and NAME.pem."""
        request = f"openssl req -x509 -newkey rsa:2048 -nodes -days 900 -keyout {name}.key -out {name}.pem"
        self.run(*request.split(), "-subj", f"/CN={name}", *options)
        return self.directory / f"{name}.pem"
