"""The error codes after which a test may ask again. Any other answer is final, and a wrong one fails at once."""

from collections.abc import Callable

from support.deadline import wait_until

# A coordinator is being found or loaded: nothing was done.
NO_COORDINATOR = frozenset({14, 15, 16})
# A leader or a coordinator is moving, loading or short of replicas.
MOVING = NO_COORDINATOR | {3, 5, 6, 7, 19, 20, 78, 100}
# REQUEST_TIMED_OUT and NOT_CONTROLLER: an election of the controller leaves open whether a change was made.
UNDECIDED = frozenset({7, 41})
# UNSTABLE_OFFSET_COMMIT: the transaction that has committed the offset is still open.
UNSTABLE = 88
HTTP_UNAVAILABLE = frozenset({503})


def final_code(ask: Callable[[], int], seconds: float, again: frozenset[int] = MOVING) -> int:
    """The first code that is none of `again`."""
    (code,) = wait_until(f"another code than {sorted(again)}", seconds, lambda: {ask()} - again)
    return code


def is_moving(code: int) -> bool:
    """For an error of librdkafka. Its own codes are negative, such as those of a lost connection or a timeout."""
    return code < 0 or code in MOVING
