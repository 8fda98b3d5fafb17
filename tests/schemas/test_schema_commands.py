"""`chronik schema`, and `produce` and `consume` with schemas, against one node and its registry's port."""

import base64
import contextlib
import datetime as dt
import decimal
import http.server
import io
import json
import ssl
import subprocess
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import fastavro
import pytest

from security.certificates import Authority
from support import harness
from support.metrics import scrape
from support.producing import write_records
from support.serving import BrokerFactory
from support.web import QuietHandler

pytestmark = pytest.mark.chronik_only

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}
FIELDS = [
    {"name": "id", "type": "long"},
    {"name": "total", "type": MONEY},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "note", "type": ["null", "string"], "default": None},
]
ORDER = {"type": "record", "name": "shop.Order", "fields": FIELDS}
LINE = '{"id":9007199254740993,"total":1234567890123456789.10,"at":"2026-12-24T10:00:00.250Z","note":"a"}'
VALUE = {
    "id": 2**53 + 1,
    "total": decimal.Decimal("1234567890123456789.10"),
    "at": dt.datetime(2026, 12, 24, 10, 0, 0, 250_000, dt.UTC),
    "note": "a",
}


@dataclass
class Node:
    """A server, and the commands against it."""

    broker: harness.Broker
    url: str

    def run(self, *words: Any, stdin: str | bytes = "", status: int = 0) -> tuple[str, str]:
        command = [harness.server_binary(), "-X", self.broker.bootstrap, *map(str, words)]
        sent = stdin.encode() if isinstance(stdin, str) else stdin
        done = subprocess.run(command, input=sent, capture_output=True, timeout=60, check=False)
        out, err = done.stdout.decode("latin-1"), done.stderr.decode()
        assert done.returncode == status, (words, out, err)
        return out, err

    def json(self, *words: Any, stdin: str | bytes = "", status: int = 0) -> Any:
        return json.loads(self.run("-o", "json", *words, stdin=stdin, status=status)[0])

    def create(self, subject: str, schema: Any, *words: str) -> int:
        text = schema if isinstance(schema, str) else json.dumps(schema)
        return self.json("schema", "create", subject, "-", *words, stdin=text)[0]["id"]

    def records(self, topic: str, *words: Any) -> list[dict[str, Any]]:
        out, _ = self.run("consume", topic, "-b", "-e", "-o", "json", *words)
        return [json.loads(line, parse_float=decimal.Decimal) for line in out.splitlines()]

    def write(self, topic: str, *records: dict[str, Any]) -> None:
        write_records(self.broker.bootstrap, topic, (it | {"partition": 0} for it in records), timeout_s=30)


def start(new_broker: BrokerFactory) -> Node:
    broker, port = new_broker(), harness.free_port()
    broker.extra_args += ["--registry-port", str(port)]
    broker.start()
    return Node(broker, f"http://127.0.0.1:{port}")


@pytest.fixture
def node(new_broker: BrokerFactory) -> Node:
    return start(new_broker)


def framed(schema_id: int, payload: bytes = b"") -> bytes:
    return b"\0" + schema_id.to_bytes(4) + payload


def order_bytes() -> bytes:
    fastavro.schemaless_writer(out := io.BytesIO(), ORDER, VALUE)
    return out.getvalue()


@contextlib.contextmanager
def guard(target: str, authorization: str | None, tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """The address of a proxy that lets GET through to `target` only with this header."""

    class Handler(QuietHandler):
        def do_GET(self) -> None:
            status, body = 401, b""
            if self.headers["Authorization"] == authorization:
                try:
                    answer = urllib.request.urlopen(target + self.path, timeout=10)
                except urllib.error.HTTPError as error:
                    answer = error
                with answer:
                    status, body = answer.status, answer.read()
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body)

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_produce_writes_fastavros_bytes_and_consume_prints_the_line_again(node: Node, tmp_path: Path):
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    key_id = node.create("orders-key", '"string"')
    options = ("--schema", tmp_path / "order.avsc", "--key-schema", "latest", "-K", "|")
    lines = f'"k"|{LINE}\n\n"k"|{LINE.replace(".10", ".105")}\n"k"|{LINE}\n'
    _, err = node.run("produce", "orders", *options, stdin=lines, status=2)
    created, err = err.splitlines()
    assert created == "created topic orders"
    assert err.startswith("line 3 does not fit the schema: total: expected bytes (decimal of precision 30 and scale 2)")
    (record,) = node.records("orders")
    assert record["value_schema"] == {"id": key_id + 1, "type": "AVRO", "name": "shop.Order"}
    assert bytes.fromhex(record["value_hex"]) == framed(key_id + 1, order_bytes())
    assert (record["key_decoded"], record["value_decoded"]["total"]) == ("k", VALUE["total"])
    consume = ("consume", "orders", "-b", "-e")
    assert node.run(*consume)[0].endswith(f'"k" -> {LINE}\n')
    assert node.run(*consume, "-f", "value", "--decode")[0] == f"{LINE}\n"
    assert node.run(*consume, "-f", "value")[0].encode("latin-1") == framed(key_id + 1, order_bytes()) + b"\n"
    assert "value_schema" not in node.records("orders", "--decode=false")[0]
    assert "--key-schema needs keys" in node.run("produce", "orders", "--key-schema", "1", "1", status=2)[1]
    assert "(40401)" in node.run("produce", "other", "--schema", "latest", "1", status=1)[1]
    assert [it["topic"] for it in node.json("topic", "list") if it["topic"] == "other"] == []


def test_protobuf_with_an_import_and_json_schema_go_both_ways(node: Node):
    node.create("shop/money.proto", 'syntax = "proto3"; package shop; message Money { int64 cents = 1; }')
    text = 'syntax = "proto3"; import "money.proto"; message First {} message Bill { shop.Money sum_due = 1; }'
    bill = node.create("bills-value", text, "--reference", "money.proto=shop/money.proto")
    node.run("produce", "bills", "--schema", "1", "--message", "Bill", '{"sum_due": {"cents": 5}}')
    (record,) = node.records("bills")
    assert record["value"].encode() == framed(bill, b"\x02\x02\x0a\x02\x08\x05")
    assert (record["value_schema"]["name"], record["value_decoded"]) == ("Bill", {"sum_due": {"cents": 5}})
    assert "no Protobuf message X" in node.run("produce", "bills", "--schema", "1", "--message", "X", "{}", status=2)[1]
    node.create("notes-value", {"type": "object", "properties": {"n": {"type": "integer"}}})
    node.run("produce", "notes", "--schema", "latest", '{"n": 1}', '{"n": "one"}', status=2)
    assert [it["value_decoded"] for it in node.records("notes")] == [{"n": 1}]


def test_what_can_not_be_decoded_stays_bytes(node: Node):
    order = node.create("orders-value", ORDER)
    guid = bytes.fromhex(node.json("schema", "get", "orders-value")["guid"].replace("-", ""))
    in_header = {"value": order_bytes(), "headers": [("__value_schema_id", b"\1" + guid)]}
    whole = {"key": order.to_bytes(5) + b"abc", "value": framed(order, order_bytes())}
    wrong = [{"value": it} for it in (framed(99), whole["value"] + b"x", b"text", None)]
    node.write("orders", whole, in_header, *wrong)
    node.run("schema", "delete", "orders-value")
    records = node.records("orders")
    assert [it.get("value_decoded", {}).get("id") for it in records] == [VALUE["id"]] * 2 + [None] * 4
    assert [it.get("value_error") for it in records[2:]] == [
        "the registry has no schema 99",
        f"it does not fit schema {order}: 1 bytes follow the value",
        None,
        None,
    ]
    assert "key_schema" not in records[0]
    assert node.run("consume", "orders", "-b", "-e")[1].count("warning: ") == 1
    node.write("unnamed", whole, in_header)
    assert ["value_decoded" in it for it in node.records("unnamed")] == [False, True]
    assert "value_decoded" in node.records("unnamed", "--decode")[0]


def test_a_subject_is_checked_compared_configured_and_deleted(node: Node):
    subject = "shop/50% orders?"
    node.create(subject, ORDER)
    required = json.dumps(ORDER | {"fields": [*FIELDS, {"name": "city", "type": "string"}]})
    out, _ = node.run("schema", "check", subject, "-", stdin=required, status=3)
    assert out.startswith("Order.city: the new field of type string has no default")
    assert out.endswith("The old schema is version 1\nThe compatibility level is BACKWARD\n")
    assert "(40901)" in node.run("schema", "create", subject, "-", stdin=required, status=1)[1]
    rescaled = json.dumps(ORDER).replace('"scale": 2', '"scale": 3')
    verdict = node.json("schema", "check", subject, "-", stdin=rescaled)
    assert verdict["compatible"] and verdict["warnings"][0].startswith("Order.total: decimal")
    assert node.run("schema", "create", subject, "-", stdin=rescaled)[1].startswith("warning: Order.total")
    changed = [it for it in node.json("schema", "diff", subject)["lines"] if it[0] in "+-"]
    assert [it.replace(" ", "") for it in changed] == ['-"scale":2', '+"scale":3']
    config = lambda *words: list(node.json("schema", "config", subject, *words)[0].values())
    assert config() == ["BACKWARD", "default", subject]
    assert config("--set", "none") == ["NONE", "subject", subject]
    node.create(subject, required)
    assert "backward: version 3 can not read the records of version 2" in node.run("schema", "diff", subject)[0]
    assert config("--reset") == ["BACKWARD", "default", subject]
    assert node.json("schema", "mode", "--set", "readonly")[0]["mode"] == "READONLY"
    assert "(42205)" in node.run("schema", "delete", subject, status=1)[1]
    assert node.json("schema", "mode", "--reset")[0]["mode"] == "READWRITE"
    node.run("schema", "delete", subject, "--version", "3")
    node.run("schema", "delete", subject, "--version", "2", "--permanent")
    listed = node.json("schema", "list", subject, "--deleted")
    assert [(it["version"], it["deleted"]) for it in listed] == [(1, False), (3, True)]
    assert json.loads(node.run("schema", "get", "--id", listed[0]["id"])[0])["name"] == "Order"
    assert [it["version"] for it in node.json("schema", "list")] == [1]
    node.run("schema", "delete", subject, "--permanent")
    assert node.json("schema", "list", "--deleted") == []
    assert "(40401)" in node.run("schema", "delete", subject, "--permanent", status=1)[1]


def test_an_import_keeps_ids_and_can_be_repeated(node: Node, new_broker: BrokerFactory):
    node.create("z-order", ORDER)
    node.create("a-value", ["null", "shop.Order"], "--reference", "shop.Order=z-order:1")
    node.create("a-value", ["null", "int", "shop.Order"], "--reference", "shop.Order=z-order")
    node.create(":.other:b-value", '"int"')
    node.run("schema", "delete", "a-value", "--version", "1")
    node.run("schema", "config", "z-order", "--set", "FULL")
    node.run("schema", "config", "--set", "FORWARD")
    export, target = node.run("schema", "export")[0], start(new_broker)
    for _ in range(2):
        assert target.json("schema", "import", node.url)[0]["versions"] == 4
        assert target.run("schema", "export")[0] == export
    assert target.create("new-value", '"float"') == 4
    clash = json.dumps({"subject": "c-value", "version": 1, "id": 1, "schema": '"boolean"'})
    assert "import into another context" in target.run("schema", "import", "-", stdin=clash, status=1)[1]
    assert target.json("schema", "mode", "c-value")[0]["mode"] == "READWRITE"
    assert "line 2 is no line" in target.run("schema", "import", "-", stdin=f"{clash}\n{{}}", status=2)[1]
    target.run("schema", "import", "-", "--context", "copy", stdin=export)
    assert target.json("schema", "get", ":.copy:a-value")["id"] == 3
    assert target.json("schema", "get", ":.copy.other:b-value")["id"] == 1
    assert target.json("schema", "diff", ":.copy:a-value", "1")["backward"] == []


def test_an_import_copies_the_modes_of_subjects_and_contexts(node: Node, new_broker: BrokerFactory):
    for subject in ("open", "frozen", ":.old:a"):
        node.create(subject, '"int"')
    node.create(":.old:a", '"long"')
    node.run("schema", "delete", ":.old:a", "--version", "1")
    node.run("schema", "config", ":.old:", "--set", "FULL")
    for words in (["frozen", "--set", "READONLY"], [":.old:", "--set", "READONLY_OVERRIDE"], ["--set", "READONLY"]):
        node.run("schema", "mode", *words)
    export, target = node.run("schema", "export")[0], start(new_broker)
    for source in (node.url, "-"):
        assert "default mode is not taken" in target.run("schema", "import", source, stdin=export)[1]
        modes = [target.json("schema", "mode", it)[0]["mode"] for it in ("open", "frozen", ":.old:a")]
        assert modes == ["READWRITE", "READONLY", "READONLY_OVERRIDE"]
    assert "it is empty" in target.run("schema", "import", "-", status=2)[1]
    assert "begins with http://" in target.run("schema", "import", node.url.removeprefix("http://"), status=2)[1]


@pytest.mark.parametrize("size", [24, 240])
def test_an_import_takes_two_calls_and_one_write_for_a_subject(node: Node, size: int):
    enum = lambda at: json.dumps({"type": "enum", "name": f"E{at}", "symbols": ["A"]})
    lines = [{"subject": f"s{at:03}-value", "version": 3, "id": 900 - at, "schema": enum(at)} for at in range(size)]
    assert isinstance(node.broker, harness.ChronikBroker)
    calls = lambda: sum(it for name, it in scrape(broker).items() if name.startswith("chronik_registry_calls_total"))
    broker = node.broker
    before = calls()
    node.run("schema", "import", "-", stdin="\n".join(map(json.dumps, lines)))
    counts = (calls() - before, node.json("topic", "describe", "_schemas")[0]["partitions"][0]["end"])
    assert counts == (2 * size + 1, size)
    listed = node.json("schema", "list")
    assert [(it["subject"], 3, it["id"]) for it in lines] == [(it["subject"], it["version"], it["id"]) for it in listed]


def test_an_import_into_a_read_only_registry_leaves_its_modes_as_they_were(node: Node):
    lines = [
        {"subject": "a", "version": 1, "id": 7, "schema": '"int"', "deleted": True},
        {"subject": "a", "version": 2, "id": 8, "schema": '"long"'},
        {"subject": "killed", "version": 1, "id": 9, "schema": '"float"'},
        {"subject": "a", "config": {"compatibilityLevel": "NONE"}},
    ]
    node.run("schema", "mode", "killed", "--set", "IMPORT")
    node.run("schema", "mode", "--set", "READONLY")
    for _ in range(2):
        node.run("schema", "import", "-", stdin="\n".join(map(json.dumps, lines)))
        assert [it["id"] for it in node.json("schema", "list")] == [8, 9]
        assert node.json("schema", "config", "a")[0]["compatibility"] == "NONE"
        assert [node.json("schema", "mode", it)[0]["mode"] for it in ("a", "killed")] == ["READONLY"] * 2


def test_files_are_read_as_editors_and_shells_save_them(node: Node):
    proto = 'syntax = "proto3";\n// Gr\xf6\xdfe\nmessage Town {\n  string name = 1;\n}\n'
    lines, first = '{"name": "K\xf6ln"}\n\n{"name": "\U0001f600"}\n', node.create("towns-value", proto)
    export = json.dumps(json.loads(node.run("schema", "export")[0].splitlines()[-1]), ensure_ascii=False) + "\n"
    forms = [("utf-8", "\r\n"), ("utf-16-le", "\r\n"), ("utf-16-be", "\n")]
    for encoding, end in forms:
        proto_saved, lines_saved, export_saved = (
            f"\ufeff{it}".replace("\n", end).encode(encoding) for it in (proto, lines, export)
        )
        assert node.json("schema", "create", encoding, "-", stdin=proto_saved)[0]["id"] == first
        node.run("produce", "towns", "--schema", "latest", stdin=lines_saved)
        node.run("schema", "import", "-", stdin=export_saved)
    out = node.run("consume", "towns", "-b", "-e", "-f", "value", "--decode")[0].encode("latin-1").decode()
    assert sorted(json.loads(it)["name"] for it in out.splitlines()) == ["K\xf6ln"] * 3 + ["\U0001f600"] * 3
    for encoding, words in (("latin-1", "line 2: it has another encoding"), ("utf-16-le", "without a byte order mark")):
        assert words in node.run("schema", "create", "other", "-", stdin=proto.encode(encoding), status=2)[1]
    indented = json.dumps({"name": "a"}, indent=2)
    assert "jq -c" in node.run("produce", "towns", "--schema", "latest", stdin=indented, status=2)[1]


def test_what_the_commands_print_is_taken_back(node: Node, tmp_path: Path):
    order, saved = node.create("orders-value", ORDER), tmp_path / "saved.json"
    saved.write_text(node.run("schema", "get", "orders-value", "--version", "latest", "-o", "json")[0])
    assert node.json("schema", "create", "copy-value", saved)[0]["id"] == order
    node.create("maybe-value", ["null", "shop.Order"], "--reference", "shop.Order=orders-value:latest")
    line = LINE.replace('"a"', '"\\u0085\\u007f"')
    node.run("produce", "orders", "--schema", "latest", line)
    assert node.run("consume", "orders", "-b", "-e")[0].endswith(f" -> {line}\n")


def test_a_refused_produce_leaves_no_record_and_no_subject(node: Node, tmp_path: Path):
    (tmp_path / "bill.proto").write_text('syntax = "proto3"; message Bill {}')
    (tmp_path / "maybe.avsc").write_text('["null", "shop.Order"]')
    for options, status, words in [
        (["--registry", node.url], 2, "--registry needs --schema"),
        (["--schema", tmp_path / "bill.proto", "--message", "Typo"], 2, "no Protobuf message Typo"),
        (["--schema", tmp_path / "maybe.avsc"], 2, "schema create, which takes --type and --reference"),
        (["--schema", "latest"], 1, "Name a file with the first schema"),
    ]:
        assert words in node.run("produce", "bills", *options, "{}", status=status)[1]
    assert node.json("schema", "list") == node.json("topic", "list") == []


def test_produce_warns_of_a_file_that_changes_old_values(node: Node, tmp_path: Path):
    node.create("orders-value", ORDER)
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER).replace('"scale": 2', '"scale": 3'))
    assert node.run("produce", "orders", "--schema", tmp_path / "order.avsc")[1].startswith("warning: Order.total")


def test_client_properties_may_come_through_a_pipe(node: Node, new_broker: BrokerFactory):
    node.create("orders-value", ORDER)
    words = ("schema", "list", "--command-config", "/dev/stdin")
    assert len(start(new_broker).json(*words, stdin=f"schema.registry.url={node.url}\n")) == 1


def test_a_topic_without_schemas_is_printed_as_it_was_before_there_was_a_registry(node: Node):
    """Keys of type long, and these values, begin as records with a schema do."""
    first = node.create("other-value", '"string"')
    node.write("plain", {"key": (7).to_bytes(8), "value": framed(first, b"\2a"), "timestamp": 1_000})
    node.run("produce", "plain", "-p", "0", "-f", "value", stdin=b"\xff\xfea\0\r\n")
    out, err = node.run("consume", "plain", "-b", "-n", "1")
    key, value = r"\u{0}" * 7 + r"\u{7}", r"\u{0}" * 4 + r"\u{1}\u{2}a"
    assert (out, err) == (f"plain [0] offset 0  1970-01-01T00:00:01.000Z  {key} -> {value}\n", "")
    framed_one, marked = node.records("plain")
    assert set(framed_one) == {"topic", "partition", "offset", "timestamp", "key", "value", "headers"}
    assert marked["value_hex"] == "fffe6100"


def test_an_outside_registry_gets_its_login(node: Node, new_broker: BrokerFactory, tmp_path: Path):
    other = start(new_broker)
    other.create("orders-value", ORDER, "--registry", node.url)
    other.run("produce", "orders", "--schema", "latest", "--registry", node.url, LINE)
    assert "value_decoded" not in other.records("orders")[0]
    consume, properties = ("consume", "orders", "-b", "-e"), tmp_path / "client.properties"
    closed = f"http://127.0.0.1:{harness.free_port()}"
    with guard(node.url, "Basic " + base64.b64encode(b"ann:se/cret").decode()) as url:
        properties.write_text(f"schema.registry.url={closed},{url}\nbasic.auth.user.info=ann:se/cret\n")
        assert other.run(*consume, "--command-config", properties)[0].endswith(f"{LINE}\n")
        assert other.run(*consume, "--registry", url.replace("//", "//ann:se%2Fcret@"))[0].endswith(f"{LINE}\n")
        assert "Set basic.auth.user.info" in other.run(*consume, "--registry", url, status=1)[1]
        properties.write_text("basic.auth.user.info=ann:se/cret\n")
        assert "401" in other.run("schema", "import", url, "--command-config", properties, status=1)[1]
        other.run("schema", "import", url, "--source-config", properties)
    _, err = other.run(*consume, "--registry", closed.replace("//", "//ann:secret@"), status=1)
    assert closed in err and "secret" not in err
    properties.write_text(f"schema.registry.url={closed}\n")
    out, err = other.run(*consume, "--command-config", properties)
    assert "offset 0" in out and err.startswith("warning: records are not decoded")


def test_an_outside_registry_is_reached_with_stores_of_its_own(node: Node, tmp_path: Path):
    node.create("orders-value", ORDER)
    authority, tls = Authority(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(authority.server().pem)
    tls.load_verify_locations(authority.path)
    tls.verify_mode = ssl.CERT_REQUIRED
    stores, properties = authority.broker_properties(authority.issue("/CN=ann")), tmp_path / "client.properties"
    properties.write_text("".join(f"schema.registry.{key}={value}\n" for key, value in stores.items()))
    with guard(node.url, None, tls) as url:
        assert "certificate" in node.run("schema", "list", "--registry", url, status=1)[1]
        assert len(node.json("schema", "list", "--registry", url, "--command-config", properties)) == 1


def test_the_branch_of_a_union_is_shown_found_and_produced_again(node: Node):
    fields = [{"name": "id", "type": "int"}]
    events = [{"type": "record", "name": name, "fields": fields} for name in ("Created", "Deleted")]
    schema_id = node.create("events-value", [*events, "bytes", "string"])
    payloads = (b"\0\x0e", b"\x02\x0e", b"\x04\x04\xff\0", b"\x06\x08/wA=")
    node.write("events", *({"value": framed(schema_id, it)} for it in payloads))
    values = lambda topic, *words: node.run("consume", topic, "-b", "-e", "-f", "value", *words)[0]
    lines = values("events", "--decode")
    node.run("produce", "copy", "--schema", f"id:{schema_id}", stdin=lines)
    assert values("copy") == values("events")
    assert lines.split() == ['{"id":7}', '{"Deleted":{"id":7}}', '{"@bytes":"/wA="}', '"/wA="']
    assert [it["value_schema"].get("name") for it in node.records("events")] == ["Created", "Deleted", None, None]
    assert node.run("search", "events", "Deleted", "--decode", "-f", "value")[0] == '{"Deleted":{"id":7}}\n'
