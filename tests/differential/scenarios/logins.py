"""Users of SCRAM, and what a listener without SASL says to logins and tokens."""

from typing import Any

from support.exchange import Request
from support.requests import ask

SHA_256, SHA_512 = 1, 2


def credential(mechanism: int = SHA_256, **more: Any) -> dict[str, Any]:
    salted = {"iterations": 4_096, "salt": b"salt", "saltedPassword": bytes(32)}
    return {"name": "~ann", "mechanism": mechanism} | salted | more


def upsert(about: str, *credentials: dict[str, Any]) -> Request:
    return ask("AlterUserScramCredentials", about, upsertions=list(credentials))


def remove(about: str, mechanism: int, **more: Any) -> Request:
    return ask("AlterUserScramCredentials", about, deletions=[{"name": "~ann", "mechanism": mechanism}], **more)


def describe(about: str) -> Request:
    return ask("DescribeUserScramCredentials", about, users=[{"name": "~ann"}])


SCENARIOS = {
    "users": [
        upsert("new", credential()),
        upsert("again", credential(iterations=16_384)),
        describe("changed"),
        upsert("too few iterations", credential(iterations=4_095)),
        upsert("too many iterations", credential(iterations=16_385)),
        upsert("without a name", credential(name="")),
        upsert("of an unknown mechanism", credential(3)),
        upsert("both mechanisms at once", credential(), credential(SHA_512)),
        upsert("nobody"),
        remove("and set at once", SHA_256, upsertions=[credential()]),
        remove("of the other mechanism", SHA_512),
        remove("removed", SHA_256),
        describe("removed"),
    ],
    "without sasl": [
        ask("SaslHandshake", "a mechanism", mechanism="PLAIN"),
        ask("SaslAuthenticate", "a password", authBytes=b"\0ann\0secret"),
        ask("CreateDelegationToken", "own", maxLifetimeMs=-1),
        ask("RenewDelegationToken", "unknown", hmac=b"hmac", renewPeriodMs=-1),
        ask("ExpireDelegationToken", "unknown", hmac=b"hmac", expiryTimePeriodMs=-1),
        ask("DescribeDelegationToken", "all", owners=None),
    ],
}
