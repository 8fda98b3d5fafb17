"""Each loss of the page on disaster recovery, on three nodes with a bucket, schemas, a standby and a backup."""

import json

import pytest

from manual.page import NOTHING, STARTING, Step, sections
from manual.terminal import Terminal
from support.harness import REPOSITORY

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

PAGE = REPOSITORY / "docs/operate/disaster-recovery.md"
NODES = (1, 2, 3)
QUICK = {
    "chronik.remote.upload.ms": 0,
    "remote.log.manager.task.interval.ms": 200,
    "log.retention.check.interval.ms": 200,
    "log.initial.task.delay.ms": 0,
    "offsets.topic.num.partitions": 1,
}


class Site:
    """The cluster that the page speaks of."""

    def __init__(self, terminal: Terminal):
        self.terminal = terminal

    def run(self, command: str, shown: str | None = None, retry: str = "") -> None:
        self.terminal.check(Step("the test", command, shown, retry=retry))

    def follow(self, heading: str) -> None:
        for step in sections(PAGE)[heading]:
            self.terminal.check(step)

    def configure(self, bucket: str) -> None:
        def addresses(node: int) -> list[str]:
            ports = {"kafka": 9091, "wal": 9290, "raft": 5000}
            return [f'{kind} = "localhost:{port + node}"' for kind, port in ports.items()]

        self.run(f"BUCKET=$PWD/{bucket}")
        settings = QUICK | {"chronik.remote.url": self.terminal.home / bucket}
        for node in NODES:
            lines = [f"node_id = {node}", f'data_dir = "data{node}"', "replication_factor = 3", "[config]"]
            lines += [f'"{key}" = "{value}"' for key, value in settings.items()]
            lines += ["[bind]", *addresses(node), f'metrics = "localhost:{9990 + node}"']
            for peer in NODES:
                lines += ["[[peers]]", f"id = {peer}", *addresses(peer)]
            (self.terminal.home / f"node{node}.toml").write_text("\n".join(lines))

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.run(f"chronik start --config node{node}.toml 2>> node{node}.log &")
        self.wait_ready(*NODES)

    def wait_ready(self, *nodes: int) -> None:
        for node in nodes:
            self.run(f"curl -f 'localhost:{9990 + node}/readyz?caught_up'", retry=STARTING)

    def kill(self, *nodes: int) -> None:
        for node in nodes:
            self.run(f"pid=$(pgrep -f node{node}.toml) && kill -9 $pid && ! wait $pid")

    def lose(self, *nodes: int) -> None:
        self.kill(*nodes)
        self.run("rm -r " + " ".join(f"data{node}" for node in nodes))

    def register(self, topic: str, field: str) -> int:
        schema = {"type": "record", "name": "Event", "fields": [{"name": field, "type": "long"}]}
        (self.terminal.home / "event.avsc").write_text(json.dumps(schema))
        created = self.terminal.run(f"chronik schema create {topic}-value event.avsc")
        assert created.status == 0, created.printed
        return int(created.printed.split()[-2])

    def write(self, cents: int) -> None:
        self.run(f"echo '{json.dumps({'cents': cents})}' | chronik produce orders --schema latest")

    def upload(self, cents: int) -> None:
        """One more record, which then leaves the leader's disk."""
        self.write(cents)
        self.run("chronik remote status | grep -E '^orders .* 0( bytes)? +0 +20'", retry=NOTHING)

    def assert_orders(self, *cents: int, topic: str = "orders") -> None:
        """Waits for the last one. The others have to be right by then."""
        read, orders = f"chronik consume {topic} -b -e --decode -f value", [f'{{"cents":{it}}}' for it in cents]
        self.run(f"{read} | grep -F '{orders[-1]}'", retry=NOTHING)
        self.run(read, "\n".join(orders))

    def assert_goes_on(self, *kept: int) -> None:
        self.upload(2)
        self.assert_orders(*kept, 2)
        self.run("chronik remote verify $BUCKET")


def one_disk(site: Site, heading: str) -> None:
    site.lose(3)
    site.follow(heading)
    site.wait_ready(3)
    site.assert_goes_on(1)


def most_nodes(site: Site, heading: str) -> None:
    site.lose(2, 3)
    site.kill(1)
    site.follow(heading)
    site.wait_ready(1)
    site.start(2, 3)
    site.assert_goes_on(1)


def standby(site: Site, heading: str) -> None:
    site.lose(*NODES)
    site.follow(heading)
    site.run("export CHRONIK_BROKERS=$STANDBY")
    site.write(2)
    site.assert_orders(1, 2)
    assert site.register("people", "age") > 1_000_000


def all_disks(site: Site, heading: str) -> None:
    site.lose(*NODES)
    if "backup" in heading:
        site.configure("new-bucket")
    site.start(*NODES)
    site.follow(heading)
    site.assert_goes_on(1)
    assert site.register("people", "age") > 1_000_000


def bucket(site: Site, heading: str) -> None:
    site.run("mv $BUCKET lost && mkdir -p $BUCKET")
    site.follow(heading)
    site.assert_goes_on()
    site.run("export CHRONIK_BROKERS=$STANDBY")
    site.assert_orders(2)
    site.assert_orders(1, topic="orders.aside")


def objects(site: Site, heading: str) -> None:
    topic_id = json.loads(site.terminal.run("chronik topic describe orders -o json").printed)[0]["id"]
    site.run(f"rm $BUCKET/{topic_id}/0/log/*")
    site.follow(heading)
    site.assert_goes_on()


def catalog(site: Site, heading: str) -> None:
    site.run("mv $BUCKET/catalog lost")
    site.follow(heading)
    site.assert_goes_on(1)


LOSSES = {
    "One disk": one_disk,
    "Most nodes": most_nodes,
    "Fail over to a standby": standby,
    "Recover from the bucket": all_disks,
    "Restore a backup": all_disks,
    "The bucket": bucket,
    "Some objects": objects,
    "The catalog": catalog,
}


@pytest.mark.parametrize("heading", [it for it in sections(PAGE) if it != "Prepare"])
def test_the_commands_lead_out(terminal: Terminal, heading: str) -> None:
    site = Site(terminal)
    site.run("MAIN=localhost:9092 STANDBY=localhost:9099 BACKUP=$PWD/backup")
    site.run("chronik standalone --kafka-port 9099 --metrics-port 9999 2>> standby.log &")
    site.configure("bucket")
    site.start(*NODES)
    site.run("chronik topic create orders -p 1 -c remote.storage.enable=true -c local.retention.ms=1")
    site.register("orders", "cents")
    site.upload(1)
    site.run("curl -f localhost:9999/readyz", retry=STARTING)
    site.follow("Prepare")
    site.run("chronik mirror status main --wait 50s --brokers $STANDBY")
    site.run("chronik remote status | grep -E '^_schemas .* 0 +20'", retry=NOTHING)

    LOSSES[heading](site, heading)
