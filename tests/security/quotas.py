"""Quotas in the words of the protocol."""

from collections.abc import Iterator
from contextlib import contextmanager

from support.exchange import Peer

# By entity type; `None` names the default.
Entity = dict[str, str | None]
THROTTLED = 89


def entry(entity: Entity, **values: float | None) -> dict:
    """Of AlterClientQuotas. `None` removes a quota."""
    return {
        "entity": [{"entityType": kind, "entityName": name} for kind, name in entity.items()],
        "ops": [{"key": key, "value": float(value or 0), "remove": value is None} for key, value in values.items()],
    }


def alter(admin: Peer, entity: Entity, **values: float | None) -> None:
    admin.must("AlterClientQuotas", entries=[entry(entity, **values)])


@contextmanager
def limited(admin: Peer, entity: Entity, **values: float) -> Iterator[None]:
    alter(admin, entity, **values)
    try:
        yield
    finally:
        alter(admin, entity, **dict.fromkeys(values))


def described(admin: Peer) -> dict[str, dict[str, float]]:
    """All quotas, by entities written as `client-id=None user=alice`."""
    entries = admin.ask("DescribeClientQuotas", components=[], strict=False)["entries"]
    name = lambda parts: " ".join(sorted(f"{part['entityType']}={part['entityName']}" for part in parts))
    return {name(one["entity"]): {each["key"]: each["value"] for each in one["values"]} for one in entries}
