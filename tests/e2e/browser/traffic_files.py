"""Writes the files of a node's traffic history, for tests and benchmarks that cannot wait 30 days."""

import time
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path

DAY = 86_400
SPANS = {600: DAY, 3600: 7 * DAY, 4 * 3600: 30 * DAY}

# The check, the subject, the message, the start and the end.
Problem = tuple[str, str, str, int, int]


def intervals() -> Iterator[tuple[int, int]]:
    """The step and the start of every interval before the current ones."""
    now = int(time.time())
    for step, span in SPANS.items():
        for start in range(now - now % step - span, now - now % step, step):
            yield step, start


def varints(*numbers: int) -> bytes:
    encoded = bytearray()
    for number in numbers:
        while number >= 0x80:
            encoded.append(number & 0x7F | 0x80)
            number >>= 7
        encoded.append(number)
    return bytes(encoded)


def text(value: str) -> bytes:
    return varints(len(value.encode())) + value.encode()


def encode(seconds: int, routes: dict[str, list[int]], members: int = 1, problems: Sequence[Problem] = ()) -> bytes:
    """A route has 15 latency buckets, the 4xx and 5xx responses, and the received and sent bytes."""
    total = map(sum, zip(*routes.values(), strict=True))
    # The third number puts the first recorded second at the start of the interval.
    content = varints(seconds, seconds * members, 0, *total, False, len(problems))
    for check, subject, message, start, end in problems:
        # The severity is "error", and the subject is present.
        content += text(check) + varints(0, 1) + text(subject) + text(message) + varints(start, end)
    content += varints(len(routes)) + b"".join(text(rule) + varints(*columns) for rule, columns in routes.items())
    return b"ROOTRAF\x01" + zlib.crc32(content).to_bytes(4, "little") + content


def write(data_dir: Path, step: int, start: int, file: bytes) -> None:
    (data_dir / "traffic").mkdir(exist_ok=True)
    (data_dir / "traffic" / f"{step}-{start}").write_bytes(file)
