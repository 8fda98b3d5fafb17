"""The REST port of a broker, and its consumer instances."""

import base64
import json
from ssl import SSLContext
from typing import Any
from urllib.parse import urlsplit

from support.deadline import Deadline
from support.harness import ChronikBroker
from support.producing import write_records
from support.web import Endpoint, add_port

PATIENCE_S = 60.0
V2 = "application/vnd.kafka.v2+json"
SMALL = {"chronik.journal.bytes": str(32 << 20), "group.initial.rebalance.delay.ms": "0"}
Headers = dict[str, str]


def media(kind: str) -> str:
    return f"application/vnd.kafka.{kind}.v2+json"


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


class Proxy(Endpoint):
    """One caller of the REST port at `url`."""

    def __init__(self, url: str, headers: Headers | None = None, tls: SSLContext | None = None):
        super().__init__(url, PATIENCE_S, tls)
        self.headers = headers or {}

    def send(self, line: str, body: Any = None, headers: Headers | None = None) -> tuple[int, bytes]:
        """`line` is the method and the path. A body that is not bytes is sent as JSON."""
        answer = self.request(line, body, {"Content-Type": V2} | self.headers | (headers or {}))
        assert ("WWW-Authenticate" in answer.headers) == (answer.status == 401)
        return answer.status, answer.body

    def get(self, line: str, body: Any = None, headers: Headers | None = None) -> Any:
        status, answer = self.send(line, body, headers)
        assert status in (200, 204), f"{line}: {answer!r}"
        return json.loads(answer) if status == 200 else None

    def error(self, line: str, body: Any = None, headers: Headers | None = None, says: str = "") -> int:
        status, text = self.send(line, body, headers)
        assert status >= 400, f"{line}: {text!r}"
        answer = json.loads(text)
        assert str(answer["error_code"]).startswith(str(status)) and says in answer["message"], answer
        return answer["error_code"]

    def produce(self, topic: str, records: list[dict], kind: str = "json", **fields: Any) -> dict:
        return self.get(f"POST /topics/{topic}", {"records": records} | fields, {"Content-Type": media(kind)})

    def stream(self, topic: str, *records: dict | bytes) -> list[dict]:
        """The reports of v3."""
        body = b"\n".join(it if isinstance(it, bytes) else json.dumps(it).encode() for it in records)
        status, answer = self.send(f"POST {records_path(topic)}", body, {"Content-Type": "application/json"})
        assert status == 200, answer
        return [json.loads(line) for line in answer.splitlines()]

    def read(self, topic: str, kind: str = "json", query: str = "offset=0") -> list[dict]:
        return self.get(f"GET /topics/{topic}/partitions/0/records?{query}", None, {"Accept": media(kind)})

    def consumer(self, group: str, *topics: str, **settings: Any) -> Instance:
        """Underscores in the names of settings stand for dots."""
        body = {"format": "json", "auto.offset.reset": "earliest"}
        made = self.get(f"POST /consumers/{group}", body | {key.replace("_", "."): it for key, it in settings.items()})
        instance = Instance(made["base_uri"], self.headers, self.tls)
        if topics:
            instance.get("POST /subscription", {"topics": topics})
        return instance


class Instance(Proxy):
    """Its paths begin behind its `base_uri`."""

    def send(self, line: str, body: Any = None, headers: Headers | None = None) -> tuple[int, bytes]:
        return super().send(line.replace(" ", f" {urlsplit(self.url).path}"), body, headers)

    def poll(self, query: str = "timeout=200") -> list[dict]:
        return self.get(f"GET /records?{query}")

    def take(self, count: int) -> list[dict]:
        """Reads until it has at least so many records."""
        deadline, records = Deadline(PATIENCE_S), []
        while len(records) < count:
            deadline.check(f"{count} records, of which {len(records)} have come")
            records += self.poll()
        return records

    def partitions(self) -> set[int]:
        return {it["partition"] for it in self.get("GET /assignments")["partitions"]}

    def committed(self, topic: str, count: int = 1) -> dict[int, int]:
        asked = {"partitions": [{"topic": topic, "partition": it} for it in range(count)]}
        return {it["partition"]: it["offset"] for it in self.get("GET /offsets", asked)["offsets"]}


def records_path(topic: str) -> str:
    return f"/v3/clusters/any/topics/{topic}/records"


def open_port(broker: ChronikBroker) -> Proxy:
    """For a broker that has not started yet."""
    return Proxy(f"http://{broker.host}:{add_port(broker, '--rest-port')}")


def values(records: list[dict]) -> list[Any]:
    return [it["value"] for it in records]


def write(bootstrap: str, topic: str, *records: dict, **config: Any) -> None:
    """With librdkafka. Each record has the arguments of `produce`."""
    write_records(bootstrap, topic, records, config, PATIENCE_S)
