"""The error codes after which a test may ask again. Any other answer is final, and a wrong one fails at once."""

import re
from collections.abc import Callable, Collection

from support.deadline import wait_until

# A coordinator is being found or loaded: nothing was done.
NO_COORDINATOR = frozenset({14, 15, 16})
# A leader or a coordinator is moving, loading or short of replicas.
MOVING = NO_COORDINATOR | {3, 5, 6, 7, 19, 20, 78, 100}
# REQUEST_TIMED_OUT and NOT_CONTROLLER: an election of the controller leaves open whether a change was made.
UNDECIDED = frozenset({7, 41})
# UNSTABLE_OFFSET_COMMIT: the transaction that has committed the offset is still open.
UNSTABLE = 88
# The group has gone on without a member, or with a new epoch.
REBALANCING = frozenset({22, 25, 27, 110, 113})
# A share session or its locks have ended, or the partition has another leader epoch.
SHARE_SESSION_LOST = frozenset({74, 75, 121, 122, 123})
# The coordinator has aborted a transaction after its timeout.
TRANSACTION_EXPIRED = frozenset({47, 48, 120})
HTTP_UNAVAILABLE = frozenset({503})
# What a command says while a node is away, or a leader, coordinator or controller is elected.
NOT_YET = re.compile(
    "cannot (reach|connect)|lost the connection|did not answer|REQUEST_TIMED_OUT|NOT_ENOUGH_REPLICAS"
    "|NOT_(LEADER|CONTROLLER|COORDINATOR)|_NOT_AVAILABLE|LOAD_IN_PROGRESS"
)
# With these, librdkafka reports a wrong answer: bytes that it can not read, a fatal error, or a log without its offset.
_WRONG_FOR_LIBRDKAFKA = frozenset({-199, -198, -155, -150, -144, -140, -139})


def final_code(ask: Callable[[], int], seconds: float, again: Collection[int] = MOVING) -> int:
    """The first code that is none of `again`."""
    (code,) = wait_until(f"another code than {sorted(again)}", seconds, lambda: {ask()} - set(again))
    return code


def is_moving(code: int) -> bool:
    """For an error of librdkafka. Its own codes are below -100, such as those of a lost connection or a timeout."""
    return (code < -100 and code not in _WRONG_FOR_LIBRDKAFKA) or code in MOVING
