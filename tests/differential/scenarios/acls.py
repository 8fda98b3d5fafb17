"""ACLs are created, found and deleted. Nobody here has the principals that they name."""

from dataclasses import replace
from typing import Any

from security.acls import ALLOW, DENY, EVERY_ACL, LITERAL, MATCH, OPERATIONS, PREFIXED, RESOURCES, Acl
from support.exchange import Request, Step
from support.requests import ask

READ = Acl("~ann", "Read", "Topic", "~orders")
VALID = [
    READ,
    replace(READ, operation="All", host="192.0.2.1"),
    replace(READ, name="~ord", pattern=PREFIXED).denied(),
    replace(READ, name="*"),
    replace(READ, resource="Group"),
    Acl("~ann", "Alter", "Cluster"),
    Acl("~ann", "TwoPhaseCommit", "TransactionalId", "~orders"),
]
FILTERS = {
    "everything": {},
    "topics": {"resourceTypeFilter": RESOURCES["Topic"]},
    "a name": {"resourceNameFilter": "~orders"},
    "the wildcard": {"resourceNameFilter": "*"},
    "literal names": {"patternTypeFilter": LITERAL},
    "a prefix": {"resourceNameFilter": "~ord", "patternTypeFilter": PREFIXED},
    "no such prefix": {"resourceNameFilter": "~orders", "patternTypeFilter": PREFIXED},
    "what applies": {"resourceNameFilter": "~orders", "patternTypeFilter": MATCH},
    "what applies to any name": {"patternTypeFilter": MATCH},
    "a host": {"hostFilter": "192.0.2.1"},
    "all hosts": {"hostFilter": "*"},
    "an operation": {"operation": OPERATIONS["Read"]},
    "the operation All": {"operation": OPERATIONS["All"]},
    "denials": {"permissionType": DENY},
}


def of_ann(**fields: Any) -> dict[str, Any]:
    return EVERY_ACL | {"principalFilter": "User:~ann"} | fields


def create(about: str, *creations: dict[str, Any]) -> Request:
    return ask("CreateAcls", about, creations=list(creations))


ACLS: list[Step] = [
    create("valid ones", *(one.creation() for one in VALID)),
    create("one that is there", READ.creation()),
    create("no name beside a valid one", READ.creation() | {"resourceName": ""}, READ.creation()),
    create("another name of the cluster", Acl("~ann", "Alter", "Cluster", "*").creation()),
    create("a principal without a type", READ.creation() | {"principal": "~ann"}),
    *(ask("DescribeAcls", about, **of_ann(**fields)) for about, fields in FILTERS.items()),
    ask("DeleteAcls", "nothing", filters=[of_ann(hostFilter="192.0.2.2")]),
    ask(
        "DeleteAcls", "filters that overlap", filters=[of_ann(**FILTERS["what applies"]), of_ann(permissionType=ALLOW)]
    ),
    ask("DescribeAcls", "what is left", **of_ann()),
    create("none"),
    ask("DeleteAcls", "none", filters=[]),
]
SCENARIOS = {"rules": ACLS}
