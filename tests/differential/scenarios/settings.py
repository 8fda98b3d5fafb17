"""Settings of topics, brokers and groups: described and altered."""

from typing import Any

from support.exchange import Request
from support.requests import ask, create, topic

UNKNOWN, TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 0, 2, 4, 8, 16, 32
SET, DELETE, APPEND, SUBTRACT = 0, 1, 2, 3


def resource(kind: int, name: str, **more: Any) -> dict[str, Any]:
    return {"resourceType": kind, "resourceName": name, **more}


def describe(about: str, kind: int, name: str, *keys: str, every: bool = False, **more: Any) -> Request:
    asked = resource(kind, name, configurationKeys=None if every else list(keys))
    return ask("DescribeConfigs", about, resources=[asked], **more)


def change(key: str | None, value: str | None, operation: int = SET) -> dict[str, Any]:
    return {"name": key, "configOperation": operation, "value": value}


def alter(about: str, kind: int, name: str, *changes: dict[str, Any], **more: Any) -> Request:
    return ask("IncrementalAlterConfigs", about, resources=[resource(kind, name, configs=list(changes))], **more)


def replace_all(about: str, kind: int, name: str, more: dict[str, Any] | None = None, **configs: str | None) -> Request:
    """The old request, which says everything that a resource has."""
    values = [{"name": key.replace("_", "."), "value": value} for key, value in configs.items()]
    return ask("AlterConfigs", about, resources=[resource(kind, name, configs=values)], **(more or {}))


SCENARIOS = {
    "topics": [
        create("a topic", topic("~set", configs=[{"name": "retention.ms", "value": "1000"}])),
        describe("one key", TOPIC, "~set", "retention.ms"),
        describe("a key and where it comes from", TOPIC, "~set", "retention.ms", includeSynonyms=True),
        describe("a key that is not there", TOPIC, "~set", "no.such.key"),
        describe("no keys", TOPIC, "~set"),
        describe("a topic that is not there", TOPIC, "~nobody", "retention.ms"),
        describe("an illegal name", TOPIC, "~a b", "retention.ms"),
        describe("no name", TOPIC, "", "retention.ms"),
        describe("an unknown kind", 77, "~set"),
        describe("no kind", UNKNOWN, "~set"),
        ask("DescribeConfigs", "nothing", resources=[]),
        ask(
            "DescribeConfigs",
            "one topic twice",
            resources=[resource(TOPIC, "~set", configurationKeys=["retention.ms"])] * 2,
        ),
        alter("set", TOPIC, "~set", change("retention.ms", "2000"), change("segment.bytes", "2000000")),
        describe("what was set", TOPIC, "~set", "retention.ms", "segment.bytes", includeSynonyms=True),
        alter("only validated", TOPIC, "~set", change("retention.ms", "3000"), validateOnly=True),
        alter("deleted", TOPIC, "~set", change("retention.ms", None, DELETE)),
        alter("deleted again", TOPIC, "~set", change("retention.ms", None, DELETE)),
        alter("appended", TOPIC, "~set", change("cleanup.policy", "compact", APPEND)),
        alter("appended again", TOPIC, "~set", change("cleanup.policy", "compact", APPEND)),
        describe("what a list has", TOPIC, "~set", "cleanup.policy"),
        alter("subtracted", TOPIC, "~set", change("cleanup.policy", "delete", SUBTRACT)),
        alter("subtracted what is not there", TOPIC, "~set", change("cleanup.policy", "delete", SUBTRACT)),
        alter("appended to what is no list", TOPIC, "~set", change("retention.ms", "5", APPEND)),
        alter("an unknown operation", TOPIC, "~set", change("retention.ms", "5", 9)),
        alter("one key twice", TOPIC, "~set", change("retention.ms", "5"), change("retention.ms", "6")),
        alter("an unknown key", TOPIC, "~set", change("no.such.key", "5")),
        alter("an empty key", TOPIC, "~set", change("", "5")),
        alter("no value", TOPIC, "~set", change("retention.ms", None)),
        alter("an empty value", TOPIC, "~set", change("retention.ms", "")),
        alter("a wrong value", TOPIC, "~set", change("retention.ms", "soon")),
        alter("a good and a wrong value", TOPIC, "~set", change("segment.ms", "5000"), change("retention.ms", "-2")),
        alter("nothing", TOPIC, "~set"),
        alter("a topic that is not there", TOPIC, "~nobody", change("retention.ms", "5")),
        alter("an illegal name", TOPIC, "~a b", change("retention.ms", "5")),
        alter("no name", TOPIC, "", change("retention.ms", "5")),
        alter("an unknown kind", 77, "~set", change("retention.ms", "5")),
        alter("no kind", UNKNOWN, "~set", change("retention.ms", "5")),
        alter("tiered storage, which is not set up", TOPIC, "~set", change("remote.storage.enable", "true")),
        ask(
            "IncrementalAlterConfigs",
            "one topic twice",
            resources=[resource(TOPIC, "~set", configs=[change("retention.ms", "7")])] * 2,
        ),
        replace_all("the old request", TOPIC, "~set", retention_ms="4000"),
        describe("what the old request left", TOPIC, "~set", "retention.ms", "segment.bytes", "cleanup.policy"),
        replace_all("the old request with a wrong value", TOPIC, "~set", retention_ms="soon"),
        replace_all("the old request without a value", TOPIC, "~set", retention_ms=None),
        replace_all("the old request, unknown key", TOPIC, "~set", no_such_key="1"),
        replace_all("the old request, no such topic", TOPIC, "~nobody", retention_ms="1"),
        replace_all("the old request, only validated", TOPIC, "~set", {"validateOnly": True}, retention_ms="1"),
        replace_all("the old request with nothing", TOPIC, "~set"),
        describe("nothing is set", TOPIC, "~set", "retention.ms"),
    ],
    "brokers": [
        describe("one key", BROKER, "1", "log.retention.ms", "num.io.threads"),
        describe("where it comes from", BROKER, "1", "log.cleaner.threads", includeSynonyms=True),
        describe("the default for all brokers", BROKER, "", "log.cleaner.threads"),
        describe("another broker", BROKER, "9", "log.cleaner.threads"),
        describe("a name that is no number", BROKER, "one", "log.cleaner.threads"),
        alter("of all brokers", BROKER, "", change("log.cleaner.backoff.ms", "14000")),
        describe("what all brokers have", BROKER, "", every=True),
        describe("what this broker has of it", BROKER, "1", "log.cleaner.backoff.ms", includeSynonyms=True),
        alter("of one broker", BROKER, "1", change("log.cleaner.backoff.ms", "13000")),
        describe("what this broker has", BROKER, "1", "log.cleaner.backoff.ms", includeSynonyms=True),
        alter("of one broker, deleted", BROKER, "1", change("log.cleaner.backoff.ms", None, DELETE)),
        alter("of all brokers, deleted", BROKER, "", change("log.cleaner.backoff.ms", None, DELETE)),
        alter("a key that needs a restart", BROKER, "1", change("process.roles", "broker")),
        alter("a key that needs a restart, of all", BROKER, "", change("broker.rack", "7")),
        alter("an unknown key", BROKER, "1", change("no.such.key", "1")),
        alter("an unknown key, deleted", BROKER, "1", change("no.such.key", None, DELETE)),
        alter("a wrong value", BROKER, "", change("log.cleaner.threads", "many")),
        alter("a value out of range", BROKER, "", change("log.cleaner.threads", "-1")),
        alter("a key of one broker, of all", BROKER, "", change("listener.security.protocol.map", "A:PLAINTEXT")),
        alter("another broker", BROKER, "9", change("log.cleaner.backoff.ms", "14000")),
        alter("a name that is no number", BROKER, "one", change("log.cleaner.backoff.ms", "14000")),
        replace_all("the old request", BROKER, "", log_cleaner_threads="1"),
        replace_all("the old request with nothing", BROKER, ""),
    ],
    "log levels": [
        describe("one logger", BROKER_LOGGER, "1", "no.such.logger"),
        describe("no broker", BROKER_LOGGER, "", "no.such.logger"),
        describe("another broker", BROKER_LOGGER, "9", "no.such.logger"),
        alter("an unknown logger", BROKER_LOGGER, "1", change("no.such.logger", "DEBUG")),
        alter("an unknown level", BROKER_LOGGER, "1", change("root", "LOUD")),
        alter("the root", BROKER_LOGGER, "1", change("root", "INFO")),
        alter("the root deleted", BROKER_LOGGER, "1", change("root", None, DELETE)),
        alter("another broker", BROKER_LOGGER, "9", change("root", "INFO")),
    ],
    "groups and clients": [
        describe("a group without settings", GROUP, "~group", every=True),
        describe("where a group's settings come from", GROUP, "~group", every=True, includeSynonyms=True),
        describe("no group", GROUP, "", every=True),
        alter("a session timeout", GROUP, "~group", change("consumer.session.timeout.ms", "46000")),
        describe("the session timeout", GROUP, "~group", "consumer.session.timeout.ms", includeSynonyms=True),
        alter("a session timeout that is too short", GROUP, "~group", change("consumer.session.timeout.ms", "1")),
        alter("an unknown key", GROUP, "~group", change("no.such.key", "1")),
        alter("no group", GROUP, "", change("consumer.session.timeout.ms", "46000")),
        ask("ListConfigResources", "groups", resourceTypes=[GROUP]),
        alter("a session timeout, deleted", GROUP, "~group", change("consumer.session.timeout.ms", None, DELETE)),
        ask("ListConfigResources", "brokers", resourceTypes=[BROKER]),
        ask("ListConfigResources", "client metrics", resourceTypes=[CLIENT_METRICS]),
        ask("ListConfigResources", "an unknown kind", resourceTypes=[77]),
        describe("client metrics that are not there", CLIENT_METRICS, "~metrics", every=True),
        alter("client metrics", CLIENT_METRICS, "~metrics", change("interval.ms", "5000")),
        alter("client metrics, unknown key", CLIENT_METRICS, "~metrics", change("no.such.key", "1")),
        alter("client metrics, deleted", CLIENT_METRICS, "~metrics", change("interval.ms", None, DELETE)),
    ],
}
