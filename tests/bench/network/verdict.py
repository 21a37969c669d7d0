"""Decides from the seconds of alternating rounds whether the new binary is worse than the old one."""

from collections.abc import Sequence
from statistics import median

ROUNDS_MIN = 2
ROUNDS_MAX = 5
NOISE_FACTOR = 1.15
NOISE_SECONDS = 0.03


def is_worse(old: Sequence[float], new: Sequence[float]) -> bool:
    """The new binary must lose every round, and its median must be beyond the noise.

    >>> is_worse([0.4, 0.5, 0.4], [3.1, 3.0, 3.2])
    True
    >>> is_worse([1.0, 1.6, 1.0], [1.5, 1.1, 1.5])
    False
    >>> is_worse([1.0, 1.0], [1.1, 1.1]), is_worse([0.01, 0.01], [0.02, 0.02])
    (False, False)
    """
    loses_every_round = all(after > before for before, after in zip(old, new, strict=True))
    return loses_every_round and median(new) > median(old) * NOISE_FACTOR + NOISE_SECONDS


def needs_another_round(old: Sequence[float], new: Sequence[float]) -> bool:
    """Only a row that looks worse gets more rounds. Three are enough if it takes twice as long.

    >>> needs_another_round([1, 1], [1, 1]), needs_another_round([1, 1], [3, 3])
    (False, True)
    >>> needs_another_round([1, 1, 1], [3, 3, 3]), needs_another_round([1, 1, 1], [1.5, 1.5, 1.5])
    (False, True)
    """
    if len(new) < ROUNDS_MIN:
        return True
    is_clear = len(new) > ROUNDS_MIN and min(new) > 2 * max(old)
    return len(new) < ROUNDS_MAX and is_worse(old, new) and not is_clear
