"""Subscriptions to the metrics of clients, and their pushes (KIP-714)."""

import gzip
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

from differential.scenarios.settings import (
    APPEND,
    CLIENT_METRICS,
    DELETE,
    SUBTRACT,
    alter,
    change,
    describe,
    replace_all,
)
from support import otlp
from support.exchange import CLIENT_ID, Kept, Request
from support.harness import KAFKA_LIB, KafkaBroker
from support.messages import NO_ID
from support.requests import ask

METRICS = otlp.gauge("org.apache.kafka.producer.record.queue.time.avg", 1.5)
ENDED = [change(key, None, DELETE) for key in ("metrics", "interval.ms", "match")]


def add_receiver(kafka: KafkaBroker) -> None:
    """Gives a Kafka that has not started the plug-in with which it serves these requests."""
    source, classes = Path(__file__).parent.with_name("Receiver.java"), kafka.root / "plug-ins"
    subprocess.run(["javac", "-proc:none", "-cp", f"{KAFKA_LIB}/*", "-d", classes, source], check=True, timeout=120)
    kafka.class_path.append(str(classes))
    kafka.properties["metric.reporters"] = "Receiver"


def subscribe(about: str, name: str = "~one", **values: str) -> Request:
    changes = [change(key.replace("_", "."), value) for key, value in values.items()]
    return alter(about, CLIENT_METRICS, name, *changes)


def terms(about: str, instance: Any = NO_ID) -> Request:
    """Keeps the ids of its answer, unless it asks for an instance that is known."""
    keep = {"terms": ("subscriptionId",)} | ({"instance": ("clientInstanceId",)} if instance == NO_ID else {})
    return Request("GetTelemetrySubscriptions", about, {"clientInstanceId": instance}, keep)


def push(about: str, metrics: bytes = METRICS, **more: Any) -> Request:
    body = {"clientInstanceId": Kept("instance"), "subscriptionId": Kept("terms"), "metrics": metrics}
    return ask("PushTelemetry", about, **body | more)


def first_push(about: str, metrics: bytes = METRICS, **more: Any) -> list[Request]:
    return [terms(f"before {about}"), push(about, metrics, **more)]


SCENARIOS = {
    "subscriptions": [
        subscribe("all keys", metrics="a., b.", interval_ms="60000", match="client_id=shop-.*, client_source_port=1"),
        describe("all keys", CLIENT_METRICS, "~one", every=True, includeSynonyms=True),
        ask("ListConfigResources", "a subscription", resourceTypes=[CLIENT_METRICS]),
        alter("one more prefix", CLIENT_METRICS, "~one", change("metrics", "c.", APPEND)),
        alter("one less", CLIENT_METRICS, "~one", change("metrics", "a.", SUBTRACT)),
        describe("the prefixes", CLIENT_METRICS, "~one", "metrics"),
        alter("an interval is no list", CLIENT_METRICS, "~one", change("interval.ms", "1", APPEND)),
        *(subscribe(f"an interval of {text}", interval_ms=text) for text in ("99", "100", "3600001", "soon")),
        *(subscribe(f"the prefixes {text!r}", metrics=text) for text in ("", "a,,b", "a,a")),
        *(subscribe(f"the match {text}", match=text) for text in ("client_id", "client_id=(", "client_id=a=b", "x=y")),
        subscribe("no name", "", metrics="*"),
        describe("no name", CLIENT_METRICS, "", every=True),
        replace_all("only an interval", CLIENT_METRICS, "~one", interval_ms="1000"),
        describe("defaults beside it", CLIENT_METRICS, "~one", every=True, includeSynonyms=True),
        alter("its end", CLIENT_METRICS, "~one", *ENDED),
        ask("ListConfigResources", "no subscription", resourceTypes=[CLIENT_METRICS]),
    ],
    "pushes": [
        terms("without a subscription"),
        subscribe("of others", "~others", metrics="*", interval_ms="1000", match="client_id=other"),
        subscribe("of this client", metrics="org.", interval_ms="200000", match=f"client_id={CLIENT_ID}"),
        push("on terms that have changed"),
        terms("after that", Kept("instance")),
        replace(terms("again at once", Kept("instance")), keep={}),
        *first_push("the first push"),
        push("the second at once"),
        push("the last at once", terminating=True),
        push("one after the last"),
        push("without an instance", clientInstanceId=NO_ID),
        *first_push("no metrics", b""),
        *first_push("gzip", gzip.compress(METRICS), compressionType=otlp.GZIP),
        *first_push("an unknown codec", compressionType=9),
        terms("after an unknown codec", Kept("instance")),
        *first_push("no gzip", compressionType=otlp.GZIP),
        *first_push("too large", bytes((1 << 20) + 1)),
        *first_push("a gigabyte in gzip", otlp.gzip_of_zeros(900), compressionType=otlp.GZIP),
        *first_push("gigabytes in zstd", otlp.zstd_of_zeros(16_000), compressionType=otlp.ZSTD),
        subscribe("of all clients", "~others", match="", interval_ms="250000"),
        terms("of two subscriptions"),
        alter("the end of one", CLIENT_METRICS, "~one", *ENDED),
        alter("the end of the other", CLIENT_METRICS, "~others", *ENDED),
    ],
}
