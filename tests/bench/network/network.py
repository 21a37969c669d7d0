"""Two network namespaces with nothing but an emulated link between them."""

import contextlib
import ctypes
import os
import signal
import socket
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

HOST = "app.test"
# The proxy's machine, and that of the visitor or of a distant upstream.
SERVER = "203.0.113.1"
REMOTE = "203.0.113.2"

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True)
class Link:
    rtt_ms: int
    mbit_per_s: float
    queue_ms: int
    loss_percent: float = 0
    congestion_control: str = "cubic"


LINKS = {
    "slow": Link(150, 1.6, 150),
    "mobile": Link(80, 10, 80),
    "lossy": Link(80, 10, 80, loss_percent=1),
    "lossy-bbr": Link(80, 10, 80, loss_percent=1, congestion_control="bbr"),
    "home": Link(20, 50, 40),
    "regional": Link(30, 100, 100),
    "far": Link(150, 100, 150),
}


def build_link(assets: Path) -> None:
    subprocess.run(["cc", "-O2", "-o", assets / "link", Path(__file__).with_name("link.c"), "-lm"], check=True)


class Network(contextlib.ExitStack):
    """The machines and processes of one measurement. `assets` has the files that all measurements share."""

    def __init__(self, assets: Path, directory: Path) -> None:
        super().__init__()
        self.assets = assets
        self.directory = directory
        self.namespaces: dict[str, int] = {}

    def connect(self, link: Link, seed: int) -> None:
        for address in (SERVER, REMOTE):
            check_call(LIBC.unshare(CLONE_NEWNET))
            self.namespaces[address] = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
            self.callback(os.close, self.namespaces[address])

        files = [f"/proc/{os.getpid()}/fd/{namespace}" for namespace in self.namespaces.values()]
        settings = [link.rtt_ms, link.mbit_per_s, link.queue_ms, link.loss_percent, seed]
        command = [str(self.assets / "link"), *files, *map(str, settings)]
        emulator = self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not emulator.stdout or not emulator.stdout.readline():
            raise OSError("the link emulator did not start")

        for address in self.namespaces:
            self.move_to(address)
            # An IPv6 address would appear a moment later, and browsers cancel their requests when the network changes.
            commands = f"""link set lo up
                link set far addrgenmode none
                address add {address}/32 dev far
                link set far up txqueuelen 10000
                route add 203.0.113.0/24 dev far congctl {link.congestion_control}"""
            subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)

    def move_to(self, address: str) -> None:
        """From now on, this thread's new sockets and processes are on that machine."""
        check_call(LIBC.setns(self.namespaces[address], CLONE_NEWNET))

    def write(self, name: str, text: str) -> str:
        (self.directory / name).write_text(text)
        return str(self.directory / name)

    def start(self, command: Sequence[str]) -> subprocess.Popen[bytes]:
        environment = {"HOME": str(self.directory), "TMPDIR": str(self.directory), "PATH": os.environ["PATH"]}
        with (self.directory / "log").open("a") as log:
            process = subprocess.Popen(
                command, cwd=self.directory, env=environment, stdout=log, stderr=log, process_group=0
            )
        self.callback(stop, process)
        return process


def stop(process: subprocess.Popen[bytes]) -> None:
    if process.returncode is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def check_call(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "cannot use a network namespace: run the benchmark as root")


def wait_for_port(address: str, port: int) -> None:
    for _ in range(600):
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection((address, port)):
            return
        time.sleep(0.05)
    raise TimeoutError(f"nothing listens on {address}:{port}")
