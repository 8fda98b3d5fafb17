"""The command of the last release reads the history of this one."""

import json
import subprocess

import pytest

from support.commands import json_of, output_of
from upgrade.versions import Release

pytestmark = pytest.mark.chronik_only


def test_an_old_command_reads_a_history_that_has_teams_and_quotas(start_broker, release: Release):
    brokers = start_broker().bootstrap
    output_of(brokers, "apply", "-", input=json.dumps({"teams": [{"name": "ads", "prefix": "ads."}]}))
    output_of(brokers, "quota", "set", "--user", "ann", "producer_byte_rate=1M")
    output_of(brokers, "config", "set", "--broker-default", "num.partitions=2")

    old = subprocess.check_output(
        [release.program, "config", "history", "-o", "json", "--brokers", brokers], timeout=60
    )

    assert [it["key"] for it in json.loads(old)] == ["num.partitions"]
    keys = [it["key"] for it in json_of(brokers, "config", "history")]
    assert keys == ["prefix", "producer_byte_rate", "num.partitions"]
