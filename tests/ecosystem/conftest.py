"""Each test runs in plain text, and with TLS, authentication and ACLs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from ecosystem.deployment import Deployment
from support.clusters import Cluster


@pytest.fixture(params=["plain", "secure"])
def deployment(request: pytest.FixtureRequest, cluster: Cluster, tmp_path: Path) -> Iterator[Deployment]:
    made = Deployment(cluster, tmp_path, is_secure=request.param == "secure")
    yield made
    made.kill_program()
