"""Nodes that write tables, and what they write to."""

import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from remote.fake_s3 import FakeS3
from support.harness import ChronikBroker
from support.serving import scratch, serve
from support.web import serving_http
from table.engines import Spark
from table.lakes import Lake

if TYPE_CHECKING:
    from table.outside import OutsideCatalog


@pytest.fixture(autouse=True)
def _own_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith(("AWS_", "CHRONIK_REMOTE_", "PYICEBERG_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("NO_PROXY", "*")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    # For `duckdb`.
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)


@pytest.fixture
def store(_own_environment: None, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeS3]:
    """The S3 server that the environment of nodes, commands and readers names."""
    with serving_http(FakeS3()) as made:
        for name, value in made.environment().items():
            monkeypatch.setenv(name, value)
        yield made
        made.has_ended.set()


@pytest.fixture
def outside() -> Iterator[OutsideCatalog]:
    # The import takes a second, which every run of pytest would pay.
    from table.outside import OutsideCatalog

    with serving_http(OutsideCatalog()) as made:
        yield made


@pytest.fixture
def new_lake(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[..., Lake]:
    """Starts a server with these settings. All servers of a test have the same directory for tables."""

    def start(properties: dict[str, str] | None = None) -> Lake:
        lake = Lake(ChronikBroker(scratch(request), {"chronik.table.url": str(tmp_path / "lake")} | (properties or {})))
        serve(request, lake.broker)
        return lake

    return start


@pytest.fixture
def lake(new_lake: Callable[..., Lake]) -> Lake:
    return new_lake()


@pytest.fixture(scope="session")
def spark(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Spark]:
    made = Spark(tmp_path_factory.mktemp("spark"))
    yield made
    made.close()
