"""Runs an application behind the node that the command line describes. The working directory is the test's own."""

import base64
import contextlib
import functools
import gzip
import http.client
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "support"))
import roo_tests

SETUP = json.loads(sys.argv[1])
HERE = Path.cwd()
CA = HERE / "ca.pem"
PORT = SETUP["port"]
ORIGIN = f"https://localhost:{SETUP['https']}"
USER, PASSWORD = "ann", "password"
ORIGIN_WITH_PASSWORD = ORIGIN.replace("//", f"//{USER}:{PASSWORD}@")
PATIENCE = 180
until = functools.partial(roo_tests.until, seconds=PATIENCE)
free_port = roo_tests.free_port

TOOLS = Path.home() / ".cache/roo/tools"
CONDA = [str(TOOLS / package / "bin") for package in ("gitea", "minio-server")]
PATH = os.pathsep.join([str(TOOLS / "apps/bin"), os.environ["PATH"], *CONDA, "/usr/sbin"])
ENVIRONMENT = {"PATH": PATH, "HOME": str(HERE), "SSL_CERT_FILE": str(CA), "GIT_SSL_CAINFO": str(CA), "LANG": "C.UTF-8"}


def command(program, *arguments):
    found = shutil.which(program, path=PATH)
    assert found, f"no {program}; run misc/install.sh test and misc/testing/install-apps.sh"
    return [found, *map(str, arguments)]


def run(*words, typed=""):
    """What a client prints. It must succeed."""
    done = subprocess.run(
        command(*words), input=typed, env=ENVIRONMENT, capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def roo(subcommand, *arguments):
    return run(SETUP["roo"], subcommand, "--addr", SETUP["api"], *arguments)


def get(path, has_password=True, cookie=None):
    context = ssl.create_default_context(cafile=CA)
    headers = {"Accept-Encoding": "gzip"} | ({"Cookie": cookie} if cookie else {})
    if has_password:
        headers["Authorization"] = "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
    connection = http.client.HTTPSConnection("localhost", SETUP["https"], context=context, timeout=PATIENCE)
    with contextlib.closing(connection):
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        response.body = response.read()
    return response


def compressed_page(path):
    """The text of a page that needs the password and comes compressed."""
    assert get(path, has_password=False).status == 401, f"{path} needs no password"
    response = get(path)
    assert (response.status, response.getheader("Content-Encoding")) == (200, "gzip"), (path, response.getheaders())
    return gzip.decompress(response.body).decode()


@contextlib.contextmanager
def application(words, prefix, ready_path, headers=None, response_headers=None, **fields):
    """Starts the application on PORT, and routes `prefix` to it with these headers and further fields."""
    auth = {"basic": USER + ":{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}
    # Without Accept-Encoding, the application leaves compression to Roo.
    edits = {"request": {"set": headers or {}, "remove": ["Accept-Encoding", "Authorization"]}}
    edits["response"] = {"set": response_headers or {}}
    route = {"to": f"http://127.0.0.1:{PORT}", "auth": auth, "compress": True, "headers": edits, **fields}
    roo("kv", "put", f"com.roo.host:localhost:https{prefix}/", json.dumps(route))
    with running(words, lambda: get(ready_path).status == 200):
        yield


@contextlib.contextmanager
def running(words, is_ready, **variables):
    with subprocess.Popen(command(*words), env=ENVIRONMENT | variables, stdin=subprocess.DEVNULL) as process:
        try:
            until("the application answers", lambda: process.poll() is not None or is_ready())
            assert process.poll() is None, "the application has exited"
            yield
        finally:
            process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(20)
            process.kill()


@contextlib.contextmanager
def routed(words, scheme="http", **variables):
    """Starts the application on PORT, behind a route that has only a destination."""

    def is_listening():
        with socket.create_connection(("127.0.0.1", PORT)):
            return True

    with running(words, is_listening, **variables):
        roo("route", "add", "localhost:https", f"{scheme}://127.0.0.1:{PORT}")
        roo("route", "wait", "localhost", "--timeout", f"{PATIENCE}s")
        yield
