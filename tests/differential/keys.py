"""What each key of a topic, a broker and a group is: type, default, whether it can change, which values it takes."""

from collections.abc import Container
from typing import Any

from differential.questions import Answers, Question
from differential.scenarios.settings import BROKER, GROUP, SET, TOPIC, resource
from support.exchange import Peer

DEFAULT_SOURCE = 5
# Values at the edges of rules, for every type that has some. Nothing is changed by them.
PROBES = {
    "BOOLEAN": ("true", "maybe"),
    "INT": ("-2", "-1", "0", "1", "2147483647", "2147483648", "x"),
    "SHORT": ("-2", "-1", "0", "1", "32768", "x"),
    "LONG": ("-2", "-1", "0", "1", "2147483648", "9223372036854775808", "x"),
    "DOUBLE": ("-1", "0", "0.5", "1", "2", "x"),
    "STRING": ("", "x"),
    "LIST": ("", "x", "x,x"),
    "CLASS": ("x",),
    "PASSWORD": ("x",),
}
TYPES = ("UNKNOWN", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD")
PROBED_TOPIC = "probed"
SUBJECTS = {
    "keys of topics": (TOPIC, PROBED_TOPIC),
    "keys of brokers": (BROKER, "1"),
    "keys of groups": (GROUP, "probed"),
}


def ask_for_keys(peer: Peer, selected: Container[str]) -> Answers:
    """Every key with what the broker says of it, and its answer to each probe."""
    peer.ask("CreateTopics", topics=[{"name": PROBED_TOPIC, "numPartitions": 1, "replicationFactor": 1}])
    peer.settle()
    found: Answers = {}
    for scenario, (kind, name) in SUBJECTS.items():
        if scenario in selected:
            for config in _described(peer, kind, name):
                question = Question(scenario, "DescribeConfigs", peer.served["DescribeConfigs"][-1], config["name"])
                found[question] = _key(peer, kind, name, config)
    return found


def _key(peer: Peer, kind: int, name: str, config: dict[str, Any]) -> dict[str, Any]:
    key, of_type = config["name"], TYPES[config["configType"]]
    facts = {"type": of_type, "default": _default(config), "sensitive": config["isSensitive"]}
    if config["readOnly"]:
        # Whatever the value, the answer is that it needs a restart.
        return facts | {"changes": _answer(peer, kind, name, key, facts["default"] or "1") == 0}
    facts |= {"changes": True, "takes": _probe(peer, kind, name, key, of_type)}
    if kind == BROKER:
        facts["takes for all"] = _probe(peer, kind, "", key, of_type)
    return facts


def _described(peer: Peer, kind: int, name: str) -> list[dict[str, Any]]:
    asked = resource(kind, name, configurationKeys=None)
    (result,) = peer.ask("DescribeConfigs", resources=[asked], includeSynonyms=True)["results"]
    # Those of one listener are only there because the test has set them.
    return [config for config in result["configs"] if not config["name"].startswith("listener.name.")]


def _default(config: dict[str, Any]) -> str | None:
    """What the key has when nobody sets it."""
    defaults = [one["value"] for one in config["synonyms"] if one["source"] == DEFAULT_SOURCE]
    return defaults[0] if defaults else None


def _probe(peer: Peer, kind: int, name: str, key: str, of_type: str) -> dict[str, int]:
    return {value: _answer(peer, kind, name, key, value) for value in PROBES[of_type]}


def _answer(peer: Peer, kind: int, name: str, key: str, value: str) -> int:
    """The error code of a change that is only validated."""
    change = {"name": key, "configOperation": SET, "value": value}
    (response,) = peer.ask(
        "IncrementalAlterConfigs", resources=[resource(kind, name, configs=[change])], validateOnly=True
    )["responses"]
    return response["errorCode"]
