"""Spring for Apache Kafka: retry topics, a transaction that is rolled back, and a share listener."""

import pytest

from ecosystem.deployment import Deployment, jars

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

ATTEMPTS = ["delivery 1", "delivery 2", "delivery 3", "transaction 2", "tried app-in", "tried app-in-retry"]


def test_failed_records_are_tried_again(deployment: Deployment) -> None:
    deployment.create("app-in", "app-queue", "app-out")
    deployment.run("config", "set", "--group=app-workers", "share.auto.offset.reset=earliest")
    for topic in ("app-in", "app-queue"):
        deployment.write(topic, [b"order"])
    deployment.compile(jars("spring"), "SpringListeners")
    deployment.start(jars("spring"), "SpringListeners")
    deployment.wait("all attempts", lambda: len(deployment.read("app-out")) >= len(ATTEMPTS))
    assert sorted(deployment.values("app-out")) == ATTEMPTS
    assert b"transaction 1" in [it.value() for it in deployment.read("app-out", "read_uncommitted")]
