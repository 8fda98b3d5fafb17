"""A table that 0.3.0 wrote goes on with its rows, its columns and its offsets, until the user upgrades it."""

import datetime as dt
from collections.abc import Callable
from pathlib import Path

import pytest

from support.harness import ChronikBroker, server_binary
from support.serving import scratch, serve
from table.lakes import UPSERT, Lake, Row, record
from table.test_table_columns import types_of
from table.test_table_connect import LOCAL, TIME, VARIABLE, avro_type
from table.test_table_meanings import AUDIT, AUDITED, PAID_5, PAID_700, PRICE, PRICES, present, proto
from upgrade.conftest import program_of
from upgrade.versions import install

pytestmark = pytest.mark.chronik_only

LEVEL_OF_0_3_0 = 2


@pytest.fixture
def lake(request: pytest.FixtureRequest, tmp_path: Path) -> Lake:
    made = Lake(ChronikBroker(scratch(request), {"chronik.table.url": str(tmp_path / "lake")}))
    install(made.broker, program_of(LEVEL_OF_0_3_0))
    serve(request, made.broker)
    return made


def switch(lake: Lake, program: Path) -> None:
    lake.broker.stop()
    install(lake.broker, program)
    lake.broker.start()


def write_with_both(lake: Lake, records: list[Row]) -> list[str]:
    """Both versions write these records to `t`, and make the same of them. Returns the changes in the status."""
    lake.commit("t", records)
    before, rows = lake.table("t"), lake.values("t")
    switch(lake, server_binary())
    status = lake.commit("t", [it | {"key": "again"} for it in records])
    after = lake.table("t")
    assert (after.metadata.table_uuid, after.schema()) == (before.metadata.table_uuid, before.schema())
    assert lake.values("t") == rows * 2 and status["offsets"] == [2 * len(records)]
    return status["changes"]


def test_times_and_decimals_stay_as_they_were_written_until_the_upgrade(lake: Lake) -> None:
    def serializer(unit: str) -> Callable[[Row], bytes]:
        types = {"at": (TIME + unit, "long"), "day": (TIME + "Date", "int"), "n": (VARIABLE, "record")}
        return lake.avro("t", record(id="int", **{name: avro_type(*it) for name, it in types.items()}))

    lake.create("t")
    value = {"id": 1, "at": 1_500, "day": 2, "n": {"scale": 0, "value": b"\7"}}
    millis = serializer("Timestamp")(value)
    changes = write_with_both(lake, [{"value": millis}])
    assert len(changes) == 3 and "at (long) has each timestamp(3) as it was written" in changes[0]

    switch(lake, program_of(LEVEL_OF_0_3_0))
    lake.commit("t", [millis])
    switch(lake, server_binary())
    micros = serializer("MicroTimestamp")(value | {"at": 1_500_000})
    assert "at (long) and at_2 (timestamp)" in lake.commit_accepting("t", [micros])[0]
    assert [(it["at"], it["at_2"]) for it in lake.values("t")] == [(1_500, None)] * 3 + [(None, LOCAL)]

    lake.run("table", "upgrade", "t")
    changes = lake.commit_accepting("t", [millis])
    first, *_, last = present(lake, "t")
    assert first == {"id": 1, "at_old": 1_500, "day_old": 2, "n_old": value["n"]}
    assert last == {"id": 1, "at": LOCAL, "day": dt.date(1970, 1, 3), "n": 7}
    assert "the field day is split over the columns day_old (int) and day (date)" in changes


def test_a_renamed_field_keeps_its_column_until_the_upgrade(lake: Lake) -> None:
    lake.create("t")
    records = [{"value": proto(lake, "t", text) + it} for text, it in ((PRICE, PAID_5), (PRICES, PAID_700))]
    assert "the field price is in the column price_2" in write_with_both(lake, records)
    lake.run("table", "upgrade", "t")
    changes = lake.commit("t", records)["changes"]
    assert [(it["price_old"], it["price"]) for it in lake.values("t")] == [(5, None), (0, 700)] * 3
    assert all("was renamed to" in it for it in changes)


def test_a_column_with_two_meanings_gets_no_more_of_the_second(lake: Lake) -> None:
    lake.create("t", {"chronik.schema.decode": "true"})
    fields = {"billing": "cents", "shipping": "grams"}
    prefixes = [proto(lake, key, f"package {key}; message Created {{ int32 {it} = 1; }}") for key, it in fields.items()]
    lake.commit("t", records := [it + b"\0\x08\x07" for it in prefixes])
    switch(lake, server_binary())
    assert lake.commit_accepting("t", records) == [
        "the field grams is split over the columns cents (int) and grams (int)"
    ]
    assert present(lake, "t") == [{"cents": 7}] * 3 + [{"grams": 7}]


def test_records_that_were_taken_for_change_events_stay_so_until_the_upgrade(lake: Lake) -> None:
    lake.create("t", UPSERT)
    audited = {"key": "k", "value": lake.avro("t", AUDIT)(AUDITED | {"op": "u"})}
    (change,) = write_with_both(lake, [audited])
    assert "only `after` is kept" in change and types_of(lake, "t") == {"n": "int"}
    lake.run("table", "upgrade", "t")
    assert lake.commit("t", [audited])["changes"] == []
    assert present(lake, "t") == [{"n": 2}, AUDITED | {"op": "u"}]
