"""The Debian package under systemd, from its installation to its removal, with a producer and a group outside."""

import json
import re

import pytest

from chaos.client import Client
from chaos.load import PARTITIONS, TOPIC
from deploy.installing import readme_example
from manual.page import agrees
from platforms.service import CONFIG, RECOVERY, Service
from tiers.tools import NEWEST_LEVEL

pytestmark = [pytest.mark.chronik_only, pytest.mark.root, pytest.mark.usefixtures("kcat")]

RATE = 200
CLIENT = Client(None, Service.bootstrap)
RESETS = 2


def test_records_outlive_a_kill_a_reboot_resets_and_the_removal(service: Service, tmp_path, record_property):
    machine = service.machine
    assert "systemctl enable --now chronik" in service.install("new.deb")
    assert service.show("ActiveState", "UnitFileState") == ("inactive", "disabled")
    machine.run("systemctl enable --now chronik && chronik cluster status --timeout 5s")
    for step in readme_example():
        assert agrees(step.shown, printed := machine.run(f"exec 2>&1; {step.command}")), f"{step}: {printed}"
    assert not re.search(r"(\*|0\.0\.0\.0|\[::\]):(9092|9990)", machine.run("ss -Hltn")), "other machines are served"
    assert not re.search("WARN|Ctrl-C", service.log())

    service.configure()
    machine.run(f"systemctl restart chronik && chronik topic create {TOPIC} --partitions {PARTITIONS}")
    with CLIENT.load(tmp_path, RATE) as load:
        machine.run("systemctl kill --signal=KILL chronik")
        load.wait_for_progress()
        assert service.show("NRestarts") == ("1",)

        machine.reboot()
        load.wait_for_progress()
        assert "chronik.service: Deactivated successfully" in service.log(boot=-1).rpartition("Started")[2]
        assert RECOVERY not in service.log()
        for _ in range(RESETS):
            machine.reset()
            load.wait_for_progress()
            assert RECOVERY in service.log() and service.show("NRestarts") == ("0",)
    record_property(f"records through a kill, a reboot and {RESETS} resets", len(load.ledger.acked))

    machine.append(CONFIG, "num.partitons=7\n")
    assert machine.attempt("systemctl restart chronik").returncode == 1
    assert service.show("ActiveState", "ExecMainStatus", "NRestarts") == ("failed", "78", "0")
    assert "num.partitions" in machine.attempt("systemctl status --full chronik").stdout
    machine.run(f"sed -i /partitons/d {CONFIG} && systemctl start chronik")

    machine.run("apt-get remove --yes chronik")
    assert ":9092" not in machine.run("ss -Hltn")
    assert "/var/lib/chronik stay" in machine.run("apt-get purge --yes chronik")
    assert machine.run("find /etc /usr/bin /usr/lib/systemd -name 'chronik*'") == ""
    service.install("new.deb")
    service.configure()
    machine.run("systemctl start chronik")
    assert not any(load.ledger.judge(CLIENT.read()).values())


def test_the_last_release_is_upgraded_under_load(service: Service, tmp_path, record_property):
    machine = service.machine
    running = lambda: machine.run("/proc/$(systemctl show chronik --property=MainPID --value)/exe --version")
    service.install("old.deb")
    service.configure({"num.partitions": PARTITIONS})
    machine.run(f"systemctl enable --now chronik && chronik topic create {TOPIC}")
    old, pid = running(), service.show("MainPID")
    with CLIENT.load(tmp_path, RATE) as load:
        assert "systemctl restart chronik" in service.install("new.deb")
        assert service.show("MainPID", "NeedDaemonReload") == (*pid, "no")
        machine.run("systemctl restart chronik")
        assert running() == machine.run("chronik --version") != old
        load.wait_for_progress()
        assert json.loads(machine.run("chronik cluster upgrade --finalize --output json"))["level"] == NEWEST_LEVEL
        load.wait_for_progress()
        machine.reset()
    record_property(f"records through an upgrade from {old.strip()}", len(load.ledger.acked))
