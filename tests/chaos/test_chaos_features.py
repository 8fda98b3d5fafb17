"""The proof that the judge of each feature can fail, also where no work was done."""

from collections import Counter
from dataclasses import replace
from types import SimpleNamespace

import pytest

from chaos.campaign import wait_for_features
from chaos.features.mirror import Logs, judge_copy
from chaos.features.queues import ACCEPT, REJECT, RELEASE, UNDER_WAY_S, Deliveries, Delivery
from chaos.features.security import FORBIDDEN, STRANGER, Caller, Visits
from chaos.features.tiering import Tiers
from chaos.features.transactions import Copies, Copy
from chaos.features.validation import Notes
from security.acls import TOPIC_REFUSED
from security.logins import FAILED
from support.reading import Entry

NOT_LEADER = 6
FIRST, SECOND = Entry(0, b"a", b"1"), Entry(1, b"b", b"2")
REFUSED = Counter([frozenset({0, TOPIC_REFUSED})])


@pytest.mark.parametrize(
    ("changes", "objections"),
    [
        ({}, set()),
        ({"answers": REFUSED + Counter([frozenset({0})])}, {"requests not refused"}),
        ({"answers": REFUSED + Counter([frozenset({NOT_LEADER})])}, {"requests not refused"}),
        ({"wrong_logins": Counter([FAILED, 0])}, {"wrong passwords taken"}),
        ({"right_logins": Counter([0, FAILED])}, {"right passwords refused"}),
        ({"answers": Counter(), "wrong_logins": Counter()}, {"no requests refused", "no wrong passwords refused"}),
    ],
)
def test_the_judge_of_security(changes: dict, objections: set[str]):
    visits = Visits(REFUSED, right_logins=Counter([0]), wrong_logins=Counter([FAILED]))
    assert replace(visits, **changes).judge().objections() == objections


def test_a_login_that_times_out_is_no_answer_to_the_stranger(monkeypatch: pytest.MonkeyPatch):
    def time_out(*_: object) -> None:
        raise TimeoutError

    monkeypatch.setattr("support.wire.api_versions", lambda *_: {})
    caller = Caller(SimpleNamespace(connect=time_out), SimpleNamespace(port=0, host="", node_id=1), STRANGER, 1.0)
    with pytest.raises(ConnectionError, match="has not answered Produce"):
        caller.ask("Produce", **FORBIDDEN["Produce"])


@pytest.mark.parametrize(
    ("changes", "objections"),
    [
        ({}, set()),
        ({"reads": [(0, 0, SECOND)]}, {"wrong old records"}),
        ({"reads": [(0, 1, SECOND._replace(value=b"other"))]}, {"wrong old records"}),
        ({"local_starts": [2, 0]}, {"replicas never evicted"}),
        ({"is_verified": False}, {"failures of remote verify"}),
        ({"objects": 0, "fetched_bytes": 0}, {"no objects", "no bytes from the bucket"}),
        ({"reads": [], "local_starts": []}, {"no old records read", "no replicas evicted"}),
    ],
)
def test_the_judge_of_tiering(changes: dict, objections: set[str]):
    tiers = Tiers([(0, 1, SECOND)], local_starts=[2, 1], objects=1, fetched_bytes=70, is_verified=True)
    assert replace(tiers, **changes).judge([[FIRST, SECOND]]).objections() == objections


# The second transaction was aborted, and the third has copied its record.
COMMITTED, ABORTED = [(0, 1), (1, 3)], (1, 2)


@pytest.mark.parametrize(
    ("changes", "stored", "objections"),
    [
        ({}, COMMITTED, set()),
        ({"read": [*COMMITTED, ABORTED]}, COMMITTED, {"aborted but read"}),
        ({}, [*COMMITTED, ABORTED], {"aborted but read", "copied twice"}),
        ({}, COMMITTED * 2, {"copied twice"}),
        ({}, COMMITTED[:1], {"committed but lost", "never copied"}),
        ({"read": COMMITTED * 2}, COMMITTED, {"read twice"}),
        ({"read": COMMITTED[1:]}, COMMITTED, {"skipped by the reader"}),
        ({"aborted": set()}, COMMITTED, {"no aborted"}),
        ({"committed": set(), "read": []}, [], {"no committed", "never copied"}),
    ],
)
def test_the_judge_of_transactions(changes: dict, stored: list[Copy], objections: set[str]):
    copies = Copies(set(COMMITTED), {ABORTED}, COMMITTED)
    assert replace(copies, **changes).judge(2, stored).objections() == objections


@pytest.mark.parametrize(
    ("copy", "is_verified", "objections"),
    [
        ([[FIRST, SECOND]], True, set()),
        ([[FIRST]], True, {"differing offsets in"}),
        ([[FIRST, SECOND._replace(offset=2)]], True, {"differing offsets in"}),
        ([[FIRST, SECOND._replace(value=b"other")]], True, {"differing offsets in"}),
        ([[FIRST, SECOND], [FIRST]], True, {"differing offsets in"}),
        ([[FIRST, SECOND]], False, {"failures of mirror verify in"}),
        ([], True, {"differing offsets in", "no copied in"}),
    ],
)
def test_the_judge_of_mirrors(copy: Logs, is_verified: bool, objections: set[str]):
    assert judge_copy("in", [[FIRST, SECOND]], copy, is_verified).objections() == objections


REJECTED = Delivery(0, "ann", 1.0, 2.0, REJECT, True)
RELEASED = Delivery(1, "ann", 1.0, 2.0, RELEASE, True)
ACCEPTED = Delivery(1, "ann", 3.0, 4.0, ACCEPT, True)
DONE = [REJECTED, RELEASED, ACCEPTED]
AGAIN = Delivery(1, "bob", 5.0, 6.0, ACCEPT, False)


@pytest.mark.parametrize(
    ("made", "letters", "objections"),
    [
        (DONE, [0], set()),
        # A letter may be written twice, and the answer of a former leader may come late.
        ([*DONE, AGAIN], [0, 0], set()),
        ([*DONE, AGAIN._replace(member="ann")], [0], {"delivered after their end"}),
        ([*DONE, AGAIN._replace(polled=5.0 + UNDER_WAY_S)], [0], {"delivered after their end"}),
        ([*DONE, AGAIN._replace(is_confirmed=True)], [0], {"finished twice"}),
        (DONE, [0, 1], {"accepted with a letter"}),
        (DONE, [], {"rejected without a letter", "neither accepted nor dead", "no dead letters"}),
        ([REJECTED, RELEASED], [0], {"neither accepted nor dead", "no accepted"}),
        ([ACCEPTED], [0], {"no released", "no rejected"}),
    ],
)
def test_the_judge_of_queues(made: list[Delivery], letters: list[int], objections: set[str]):
    assert Deliveries(made).judge(2, letters).objections() == objections


@pytest.mark.parametrize(
    ("changes", "stored", "objections"),
    [
        ({}, [b"good"], set()),
        ({}, [b"good", b"bad"], {"invalid taken"}),
        ({"acknowledged": {b"good", b"bad"}}, [b"good"], {"invalid taken", "no invalid refused"}),
        ({"wronged": {b"good"}}, [b"good"], {"valid refused"}),
        ({}, [b"good", b"good"], {"doubled"}),
        ({}, [], {"valid missing", "no valid stored"}),
    ],
)
def test_the_judge_of_validation(changes: dict, stored: list[bytes], objections: set[str]):
    notes = Notes(good={b"good"}, bad={b"bad"}, acknowledged={b"good"})
    assert replace(notes, **changes).judge(stored).objections() == objections


@pytest.mark.parametrize(
    ("figures", "has_grown"),
    [([7, 8], True), ([7, 7], False), ([7, 3, 4], True), ([7, 0, 7], False), ([0, 7, 7], False), ([0, 7, 8], True)],
)
def test_a_figure_that_a_status_has_lacked_is_no_progress(figures: list[int], has_grown: bool):
    looks, left = iter(figures), []
    feature = SimpleNamespace(healed=lambda: None, progress=lambda: {"copies": next(looks)})
    stage = SimpleNamespace(wait=lambda _what, missing: left.extend(missing() for _ in figures[1:]))
    wait_for_features(stage, {"mirror": feature})
    assert (not left[-1]) == has_grown
