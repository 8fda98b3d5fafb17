"""Bounded waiting: every wait of the suites goes through here and says what it waited for."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

POLL_INTERVAL_S = 0.01
# For whatever has to happen at all: far above what it takes on a busy machine.
PATIENCE_S = 90.0
# For a look that starts a process.
LOOK_INTERVAL_S = 0.1


class Deadline:
    """A point in time after which waiting has failed."""

    def __init__(self, seconds: float):
        self.seconds = seconds
        self._end = time.monotonic() + seconds

    def remaining(self) -> float:
        """Seconds left, never negative."""
        return max(0.0, self._end - time.monotonic())

    def expired(self) -> bool:
        return self.remaining() == 0.0

    def check(self, what: str) -> None:
        """Raises if the time is over; `what` completes the sentence "gave up waiting for ..."."""
        if self.expired():
            raise TimeoutError(f"gave up waiting for {what} after {self.seconds:g} s")


def wait_until(what: str, seconds: float, condition: Callable[[], T | None]) -> T:
    """Polls `condition` until it returns something true and returns that.

    The pause grows to a fiftieth of the wait so far, so that a long wait leaves the cores to what it waits for.
    """
    deadline = Deadline(seconds)
    while True:
        result = condition()
        if result:
            return result
        deadline.check(what)
        time.sleep(min(max(POLL_INTERVAL_S, (seconds - deadline.remaining()) / 50), LOOK_INTERVAL_S))


def wait_for_all(what: str, seconds: float, read: Callable[[], list[T]], expected: list[T]) -> None:
    """Reads until nothing is missing. An item that is unexpected, doubled or out of order fails at once."""

    def is_complete() -> bool:
        found, rest = read(), iter(expected)
        assert all(item in rest for item in found), f"{what}: {found} is no part of {expected}"
        return found == expected

    wait_until(what, seconds, is_complete)


def watch(what: str, look: Callable[[], T], holds: Callable[[T], object]) -> T:
    """The first result of `look` for which something holds. A timeout shows the last one."""
    deadline = Deadline(PATIENCE_S)
    while not holds(seen := look()):
        deadline.check(f"{what} (last seen: {str(seen)[:2_000]})")
        time.sleep(LOOK_INTERVAL_S)
    return seen
