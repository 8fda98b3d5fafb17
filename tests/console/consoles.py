"""The console's API as a program uses it. Every answer is held against /openapi.json."""

import http.client
import json
import re
import ssl
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import quote

from confluent_kafka import Consumer, TopicPartition

from support.harness import HOST, ChronikBroker
from support.producing import write_records
from support.reading import offsets_call
from support.web import Endpoint

PATIENCE_S = 60.0
# What a proxy on this machine adds. The console takes such a request for one from the network.
FROM_NETWORK = {"X-Forwarded-For": "192.0.2.7"}
MARKUP = '<img src=x onerror="document.title=1"><script>document.title=2</script>'
TYPES = {"string": str, "integer": int, "number": (int, float), "boolean": bool, "null": type(None)}


class Answer(NamedTuple):
    status: int
    body: Any
    headers: http.client.HTTPMessage


class Api(Endpoint):
    def __init__(self, server: ChronikBroker, headers: dict[str, str] | None = None, tls: ssl.SSLContext | None = None):
        self.port, self.headers = server.metrics_port, headers or {}
        super().__init__(f"{'https' if tls else 'http'}://{HOST}:{self.port}", PATIENCE_S, tls)
        self.described = self.send("GET", "/openapi.json").body

    def send(self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> Answer:
        headers = {"Content-Type": "application/json"} | self.headers | (headers or {})
        answer = self.request(f"{method} {path}", body, headers)
        text = answer.body.decode()
        is_json = "json" in answer.headers.get("Content-Type", "")
        return Answer(answer.status, json.loads(text) if is_json else text, answer.headers)

    def ask(self, method: str, path: str, body: Any = None, status: int = 200, headers: dict[str, str] | None = None):
        """The body of an answer that has this status and the described form."""
        answer = self.send(method, f"/v1/{path}", body, headers)
        assert answer.status == status, f"{method} {path}: {answer.status} {answer.body}"
        if status == 200:
            described = self.operation(method, f"/v1/{path}")["responses"]["200"]
        else:
            described = self.described["components"]["responses"]["Problem"]
        check(described["content"][answer.headers["Content-Type"]]["schema"], answer.body, path)
        return answer.body

    def get(self, path: str) -> Any:
        return self.ask("GET", path)

    def operation(self, method: str, path: str) -> dict:
        fits = lambda pattern: re.fullmatch(re.sub(r"\{\w+\}", "[^/]*", pattern), path.partition("?")[0])
        return next(methods for pattern, methods in self.described["paths"].items() if fits(pattern))[method.lower()]


def check(schema: dict, value: Any, place: str) -> None:
    """Stricter than JSON Schema: a field that is not described is an error."""
    if "anyOf" in schema:
        return check(schema["anyOf"][value is None], value, place)
    kind = schema.get("type")
    if kind == "array":
        for item in value:
            check(schema["items"], item, place)
    elif kind == "object":
        assert set(schema.get("required", [])) <= set(value), f"{place}: {value}"
        for name, item in value.items():
            known = schema.get("properties", {}).get(name, schema.get("additionalProperties"))
            assert known is not None, f"{place}: {name} is not described"
            check(known, item, f"{place}.{name}")
    elif kind is not None:
        assert isinstance(value, TYPES[kind]) and value in schema.get("enum", [value]), f"{place}: {value!r}"


def escaped(name: str) -> str:
    return quote(name, safe="")


write = partial(write_records, timeout_s=PATIENCE_S)


def commit(bootstrap: str, group: str, topic: str, offsets: list[int]) -> None:
    """One offset for each partition, by no member."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    positions = [TopicPartition(topic, *it) for it in enumerate(offsets)]
    try:
        offsets_call(lambda: consumer.commit(offsets=positions, asynchronous=False))
    finally:
        consumer.close()
