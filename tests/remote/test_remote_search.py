"""A search walks backwards, and a leader reads ahead from its bucket. Records must not be downloaded many times."""

import time

import pytest

from remote.fake_s3 import URL, Answer, FakeS3, Request, Serve
from remote.remotes import TIERED, wait_uploaded
from support.admin import create_topic
from support.commands import output_of

pytestmark = [pytest.mark.chronik_only, pytest.mark.own_hardware]

RECORDS = 38_000
RECORD_BYTES = 5_000
DELAY_S = 0.03


@pytest.mark.parametrize("partitions", [1, 24])
def test_a_search_downloads_little_more_than_a_consumer(started, store: FakeS3, record_property, partitions: int):
    broker = started(URL, {"chronik.remote.upload.ms": "1000"})
    create_topic(broker.bootstrap, "t", partitions, TIERED | {"segment.bytes": str(64 << 20)})
    lines = "".join(f"{n}:{'.' * RECORD_BYTES}\n" for n in range(RECORDS))
    output_of(broker.bootstrap, "produce", "t", "-K", ":", input=lines)
    wait_uploaded(broker.bootstrap, "t")
    sizes: list[int] = []

    def distant(request: Request, serve: Serve) -> Answer:
        time.sleep(DELAY_S)
        answer = serve(request)
        sizes.append(len(answer.body) if request.is_of_records else 0)
        return answer

    def measured(*words: str) -> tuple[str, float]:
        """What a command prints, and how many times it has the records downloaded."""
        sizes.clear()
        began, printed = time.monotonic(), output_of(broker.bootstrap, *words, "-f", "value")
        record_property(f"{words[0]} of {partitions}", f"{time.monotonic() - began:.1f} s, {sum(sizes) / 1e6:.0f} MB")
        return printed, sum(sizes) / len(lines)

    store.fault = distant
    printed, times = measured("search", "t", "_key:77")
    assert len(printed.splitlines()) == 1
    assert len(measured("consume", "t", "-b", "-e")[0].splitlines()) == RECORDS
    assert times < 2
