"""Measures what idle processes cost: `idle_cost.py SECONDS NAME=PID[,PID...]...`. Prints a table in Markdown.

It reads /proc for SECONDS. Then strace counts syncs for as long again, because tracing adds wake-ups and CPU time.
"""

import re
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

DAY = 86_400
SYNC_CALLS = ("fsync", "fdatasync", "sync_file_range")
TIMED_OUT = 124


@dataclass
class Usage:
    cpu_seconds: float = 0
    wake_ups: int = 0


def read_threads(processes: list[str]) -> dict[str, Usage]:
    threads = {}
    for process in processes:
        for thread in Path("/proc", process, "task").iterdir():
            with suppress(OSError):  # the thread has ended
                nanoseconds = (thread / "schedstat").read_text().split()[0]
                switches = (thread / "status").read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0]
                threads[thread.name] = Usage(int(nanoseconds) / 1e9, int(switches))
    return threads


def measure_usage(processes: list[str], seconds: int) -> Usage:
    before = read_threads(processes)

    # A thread's counters disappear with it, so they are read every second.
    latest: dict[str, Usage] = {}
    for _ in range(seconds):
        time.sleep(1)
        latest |= read_threads(processes)

    total = Usage()
    for thread, end in latest.items():
        start = before.get(thread, Usage())
        total.cpu_seconds += end.cpu_seconds - start.cpu_seconds
        total.wake_ups += end.wake_ups - start.wake_ups
    return total


def count_syncs(processes: list[str], seconds: int) -> int | None:
    """None if strace is missing or may not attach."""
    if not shutil.which("strace"):
        return None

    strace = ["strace", "-f", "-e", "trace=" + ",".join(SYNC_CALLS), "-p", ",".join(processes)]
    traced = subprocess.run(["timeout", str(seconds), *strace], capture_output=True, text=True, check=False)
    if traced.returncode != TIMED_OUT:
        return None
    return len(re.findall(rf"\b({'|'.join(SYNC_CALLS)})\(", traced.stderr))


def measure_row(argument: str, seconds: int) -> str:
    name, processes = argument.split("=")
    usage = measure_usage(processes.split(","), seconds)
    syncs = count_syncs(processes.split(","), seconds)

    daily_syncs = "needs strace and root" if syncs is None else f"{syncs * DAY / seconds:,.0f}"
    return f"| {name} | {usage.wake_ups / seconds:.1f} | {usage.cpu_seconds * DAY / seconds:,.0f} | {daily_syncs} |"


def main() -> None:
    seconds = int(sys.argv[1])
    programs = sys.argv[2:]

    print("| | wake-ups per second | CPU seconds per day | fsyncs per day |\n|---|--:|--:|--:|")
    with ThreadPoolExecutor(len(programs)) as pool:
        print(*pool.map(lambda program: measure_row(program, seconds), programs), sep="\n")


if __name__ == "__main__":
    main()
