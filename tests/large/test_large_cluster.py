"""Seven nodes with 30,000 partitions, 5,000 groups, a million transactional ids and 10,000 schemas.

Commands, the console, scrapes, a backup and a mirror give whole answers, and hold no producer up. All of it runs at a
tenth first, and CPU time and memory may grow no faster than the counts. The tests of one size share their cluster, and
the promotion comes last because it fences the topics. With `-s`, each step prints its costs at once.
"""

import os
import re
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.admin import NewTopic

from console.consoles import Api
from large.filling import SCALE, TOPIC_PARTITIONS, WIDE, Content, fill, schema
from large.measuring import PROBE, WITHIN, Cost, Large, Probe, assert_lists, pause_ms
from support.clusters import Cluster
from support.nodes import make_nodes
from support.serving import adopt_all, in_memory, scratch
from support.web import get_page

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

NODES = 7
FIRST = "events-0000"
LONGEST_WAIT_S = 1.0
# In these steps the producer's own nodes change all their partitions at once, and take turns on two cores.
ALL_AT_ONCE, LONGEST_WAIT_ALL_AT_ONCE_S = ("mirror reverse", "mirror failover"), LONGEST_WAIT_S * NODES / 2
SECOND_NICENESS = 7
# Ten times the counts may take twice ten times the CPU-seconds, and this much more, as short steps are mostly noise.
# Quadratic work would take a hundred times as much.
GROWTH, NOISE_S = 20, 3.0
# By scale and step.
COSTS: dict[float, dict[str, Cost]] = {}


def start(request: pytest.FixtureRequest, scale: float) -> Cluster:
    """The nodes are killed at the end: a stop would sync every segment."""
    properties = {
        # The journal's size bounds an entry of the metadata, such as the one that opens all topics.
        "chronik.journal.bytes": str((32 if scale < 0.5 else 64) << 20),
    }
    nodes = make_nodes(scratch(request), properties, NODES)
    for node in nodes:
        # On one disk, fourteen nodes would measure each other's syncs.
        node.data_dir = in_memory(request) / "data"
    return Cluster(adopt_all(request, nodes)).start()


@pytest.fixture(scope="class", params=[SCALE / 10, SCALE], ids=["tenth", "whole"])
def large(request: pytest.FixtureRequest) -> Iterator[Large]:
    cluster, content = start(request, request.param), Content(request.param)
    cluster.create(NewTopic(PROBE, NODES, 3))
    fill(cluster, content)
    with closing(Probe(cluster.bootstrap, NODES)) as probe:
        yield Large(cluster, content, probe, COSTS.setdefault(content.scale, {}))


@pytest.fixture
def second(request: pytest.FixtureRequest, large: Large) -> Cluster:
    """An empty cluster of as many nodes."""
    return start(request, large.content.scale)


def lower_priority(cluster: Cluster) -> None:
    """Other processes get the cores before these nodes, as if those had machines of their own."""
    for task in (it for node in cluster.nodes for it in Path(f"/proc/{node.pid}/task").iterdir()):
        with suppress(ProcessLookupError):
            thread = (os.PRIO_PROCESS, int(task.name))
            os.setpriority(*thread, os.getpriority(*thread) + SECOND_NICENESS)


def column(rows: list[dict[str, Any]], name: str) -> set[str]:
    return {row[name] for row in rows}


def assert_has_content(large: Large, subtests: pytest.Subtests, on: Cluster | None = None) -> None:
    content, wide = large.content, large.content.topics[WIDE]
    with subtests.test("topic list"):
        topics = {it["topic"]: it["partitions"] for it in large.json("topic list", on=on)}
        assert content.topics.items() <= topics.items()
    with subtests.test("group list"):
        assert column(large.json("group list", on=on), "group") == set(content.groups)
    with subtests.test("schema list"):
        assert column(large.json("schema list", on=on), "subject") >= set(content.subjects)
    with subtests.test("lag"):
        assert large.json(f"group describe {WIDE}", on=on)[0]["lag"] == wide
    with subtests.test("consume"):
        assert large.run(f"consume {WIDE} --from-beginning --exit-at-end", on=on).count("needle") == wide
    with subtests.test("ids"), large.step("ListTransactions", on):
        assert_lists((on or large.cluster).bootstrap, content.ids)


class TestEachSize:
    def test_commands_that_read(self, large: Large, subtests: pytest.Subtests):
        content, wide = large.content, large.content.topics[WIDE]
        with subtests.test("healed"):
            large.run("cluster status --healed --wait 5m")
        assert_has_content(large, subtests)
        with subtests.test("topic describe"):
            described = large.json("topic describe", *content.topics)
            assert sum(it["end"] for topic in described for it in topic["partitions"]) == content.partitions
        with subtests.test("group describe"):
            assert sum(it["lag"] for it in large.json("group describe", *content.groups)) == content.offsets
        with subtests.test("reset-offsets"):
            assert len(large.json(f"group reset-offsets {WIDE} --all-topics --to-latest")) == wide
        with subtests.test("search"):
            assert large.run(f"search {WIDE} needle --count", wide).count("needle") == wide
        with subtests.test("schema export"):
            assert set(re.findall(r"subject-\d+", large.run("schema export"))) == set(content.subjects)
        with subtests.test("cluster status"):
            assert len(large.json("cluster status")["nodes"]) == NODES
        with subtests.test("cluster partitions"):
            assert sum(it["topic"] in content.topics for it in large.json("cluster partitions")) == content.partitions
        with subtests.test("export and apply"):
            exported = large.run("export")
            assert set(re.findall(rf"events-\d+|{WIDE}", exported)) == set(content.topics)
            large.run("apply - --dry-run", input=exported)
        for line in (
            "doctor",
            "config list",
            "cluster features",
            "cluster upgrade",
            "cluster balance --dry-run",
            "cluster remove 7 --dry-run",
        ):
            with subtests.test(line):
                large.run(line)

    def test_commands_for_transactions(self, large: Large):
        content = large.content
        assert large.run("transaction list").count("orders-sink-") == len(content.ids)
        assert large.json("transaction list --state Ongoing") == large.json("transaction find-hanging") == []
        assert len(large.json(f"transaction producers {WIDE}")) == content.topics[WIDE]
        large.run("transaction terminate", content.ids[-1])
        assert large.json("transaction describe", content.ids[-1])[0]["producer_epoch"] > 0

    def test_commands_that_change(self, large: Large, subtests: pytest.Subtests, tmp_path: Path):
        (file := tmp_path / "new.avsc").write_text(schema("new"))
        with subtests.test("schemas"):
            large.run("schema create new-value", file)
            large.run("schema check new-value", file)
        with subtests.test("user create"):
            large.run("user create ann", input="a long password\n")
        for line in (
            "topic create new --partitions 10",
            "produce new value",
            "group reset-offsets new --topic new --to-earliest --execute",
            "group delete-offsets new --topic new:0",
            "group delete new",
            "topic alter new --partitions 11",
            "topic delete-records new --before latest",
            "cluster reassign new:0 --to 1,2,3",
            f"config set --topic {WIDE} retention.ms=-1",
            f"config get --topic {WIDE}",
            # This one changes the settings of every partition.
            "config set --broker-default log.retention.ms=864000000",
            "config delete --broker-default log.retention.ms --yes",
            "config history",
            "schema get new-value",
            "schema config new-value --set FULL",
            "schema delete new-value",
            "quota set --user ann producer_byte_rate=1000000",
            "quota list",
            "quota delete --user ann",
            "user list",
            "user delete ann",
            "topic delete new",
            "cluster drain 7 --leaders-only",
            "cluster uncordon 7",
            "cluster balance",
            "cluster elect",
        ):
            with subtests.test(line):
                large.run(line)

    def test_the_console(self, large: Large, subtests: pytest.Subtests):
        api, content = Api(large.cluster.nodes[0]), large.content
        subject, wide = content.subjects[-1], content.topics[WIDE]
        names = {"topic": WIDE, "group": WIDE, "subject": subject, "version": 1, "id": 1, "node": 1}

        def ask(method: str, path: str, body: dict | None = None) -> Any:
            with large.step(f"{method} {path}"):
                return api.ask(method, path.format(**names), body)

        def items(path: str) -> list[dict[str, Any]]:
            found, start = [], 0
            while start is not None:
                page = api.get(f"{path}?limit=200&start={start}")
                found, start = found + page["items"], page.get("next")
            return found

        paths = {it for it, methods in api.described["paths"].items() if "get" in methods}
        # The cluster has no authorizer, and no client pushes metrics.
        for path in sorted(paths - {"/v1/acls", "/v1/clients/{instance}"}):
            with subtests.test(path):
                ask("GET", path.removeprefix("/v1/") + "?old=1&new=1" * path.endswith("/diff"))
        with subtests.test("topics"):
            assert column(items("topics"), "topic") >= set(content.topics)
        with subtests.test("groups"):
            assert column(items("groups"), "group") == set(content.groups)
        with subtests.test("subjects"):
            assert column(items("subjects"), "subject") == set(content.subjects)
        with subtests.test("partitions"):
            assert (
                sum(it["end"] for it in items(f"topics/{WIDE}/partitions")) == api.get(f"groups/{WIDE}")["lag"] == wide
            )
        with subtests.test("reset"):
            assert ask("POST", "groups/{group}/reset?dry_run=true", {"to": "latest"})["records_skipped"] == wide
        with subtests.test("search"):
            assert "needle" in str(ask("POST", "topics/{topic}/search", {"query": "needle"})["records"])
        with subtests.test("tail"):
            assert ask("POST", "topics/{topic}/tail", {})["after"] == [1] * wide
        with subtests.test("schemas"):
            for action in ("check", "versions"):
                ask("POST", f"subjects/{{subject}}/{action}", {"schema": schema(subject), "type": "AVRO"})
        ask("POST", "topics", {"topic": "by-console"})
        ask("POST", "topics/by-console/records", {"value": "x"})
        ask("POST", "groups/by-console/reset", {"to": "latest", "topic": "by-console"})
        ask("DELETE", "groups/by-console")
        ask("DELETE", "topics/by-console")

    def test_scrapes_have_every_partition_and_every_lag(self, large: Large):
        lag = records = 0
        for node in large.cluster.nodes:
            with large.step(f"scrape of node {node.node_id}"):
                status, page = get_page(node, "/metrics")
            assert status == 200 and get_page(node, "/readyz")[0] == 200
            lag += sum(map(int, re.findall(r"\nchronik_group_topic_lag_records\S+ (\d+)", page)))
            ends = re.findall(rf'\nkafka_topic_partition_current_offset\S+topic="(?:events|{WIDE})\S+ (\d+)', page)
            records += sum(map(int, ends))
        assert (lag, records) == (large.content.offsets, large.content.partitions)

    def test_backup_and_restore(self, large: Large, subtests: pytest.Subtests, second: Cluster, request):
        content, create, place = large.content, f"backup create --exclude {PROBE}", in_memory(request)
        # One more partition has the schemas.
        counts = {
            "partitions": content.partitions + 1,
            "groups": len(content.groups),
            "transactional_ids": len(content.ids),
        }
        with subtests.test("create"):
            assert (counts | {"complete": True}).items() <= large.json(create, place).items()
        with subtests.test("create again"):
            assert large.json(create, place)["new_bytes"] == 0
        with subtests.test("prune"):
            assert large.json("backup prune --keep 0s", place)["files"] == 0
            assert len(large.json("backup list", place)) == 1
        with subtests.test("verify"):
            assert large.json("backup verify", place)["sound"]
        with subtests.test("drill"):
            assert large.json(f"backup drill --topic {FIRST}", place)["records"] == TOPIC_PARTITIONS
        with subtests.test("restore"):
            restored = large.json("backup restore --skip 0", place, on=second)
            assert (counts | {"group_offsets": content.offsets}).items() <= restored.items()
        assert_has_content(large, subtests, second)

    def test_mirror_and_promotion(self, large: Large, subtests: pytest.Subtests, second: Cluster, record_property):
        content, source = large.content, ("--from", large.cluster.bootstrap, "--exclude", PROBE)
        with subtests.test("check"):
            large.run("mirror check", *source, on=second)
        with subtests.test("create"):
            large.run("mirror create old", *source, on=second)
        with subtests.test("status"):
            status = large.json("mirror status old --wait", WITHIN, on=second)
            assert column(status["topics"], "topic") >= set(content.topics)
        with subtests.test("verify"):
            assert large.json("mirror verify old", on=second)["records"] >= content.partitions + len(content.subjects)
        with subtests.test("dry run"):
            large.run("mirror promote old --all --dry-run", on=second)
        for topics in (f"--topic {FIRST}", "--all"):
            # Seven nodes then open all their partitions at once, on the cores of the producer's cluster.
            if topics == "--all":
                lower_priority(second)
            with subtests.test(topics):
                report = large.run(f"mirror promote old {topics}", "--within", WITHIN, on=second)
                print(f"{content.scale:g} promote {topics}: {pause_ms(report)} ms fenced")
                record_property(f"{content.scale:g} promote {topics}", f"{pause_ms(report)} ms fenced")
        assert_has_content(large, subtests, second)
        with subtests.test("reverse"):
            large.run("mirror reverse old", "--within", WITHIN, on=second)
        with subtests.test("failover"):
            large.run("mirror failover old --accept-data-loss", "--within", WITHIN)
            large.run(f"produce {FIRST} value")

    def test_no_producer_was_held_up(self, large: Large):
        limit_s = lambda name: LONGEST_WAIT_ALL_AT_ONCE_S if name.startswith(ALL_AT_ONCE) else LONGEST_WAIT_S
        assert {name: str(it) for name, it in large.costs.items() if it.wait_s > limit_s(name)} == {}


def test_time_and_memory_grow_no_faster_than_the_counts(record_property):
    tenth, whole = COSTS[SCALE / 10], COSTS[SCALE]
    too_fast = {}
    for name in (it for it in whole if it in tenth):
        small, big = tenth[name], whole[name]
        record_property(name, line := f"{big}; at a tenth {small}")
        if big.cpu_s > GROWTH * small.cpu_s + NOISE_S or big.memory_mib > 10 * small.memory_mib:
            too_fast[name] = line
    assert too_fast == {}
