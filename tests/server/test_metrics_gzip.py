"""`/metrics` is compressed for a scraper that accepts gzip."""

import http.client
import zlib
from contextlib import closing

import pytest

from support.admin import create_topic
from support.deadline import PATIENCE_S
from support.harness import ChronikBroker

pytestmark = pytest.mark.chronik_only


def page(broker: ChronikBroker, accepted: str) -> tuple[str | None, bytes]:
    with closing(http.client.HTTPConnection(broker.host, broker.metrics_port, timeout=PATIENCE_S)) as connection:
        connection.request("GET", "/metrics", headers={"Accept-Encoding": accepted})
        answer = connection.getresponse()
        assert answer.status == 200 and "accept-encoding" in answer.headers["Vary"]
        return answer.headers["Content-Encoding"], answer.read()


def series(text: bytes) -> set[bytes]:
    return {it.rpartition(b" ")[0] for it in text.splitlines() if b"partition=" in it}


@pytest.mark.parametrize("partitions", [24, 2400])
def test_a_page_has_a_fifth_of_its_bytes(start_broker, partitions: int):
    broker = start_broker()
    create_topic(broker.bootstrap, "t" * 100, partitions)
    (_, plain), (encoding, packed) = page(broker, "identity"), page(broker, "gzip")
    print(len(plain), len(packed))
    # Some clients read only one member, so the parts of a large page have to be one.
    member = zlib.decompressobj(wbits=31)
    text = member.decompress(packed)
    assert encoding == "gzip" and member.eof and not member.unused_data
    assert len(series(text)) > partitions and series(text) == series(plain)
    assert 5 * len(packed) < len(plain)


def test_only_who_accepts_gzip_gets_it(broker: ChronikBroker):
    for accepted in ("deflate, GZIP", "br;q=1.0, gzip ; q=0.5", "*"):
        assert page(broker, accepted)[0] == "gzip", accepted
    for accepted in ("", "zstd", "gzip;q=0", "*, gzip;q=0.000", "*;q=0"):
        encoding, text = page(broker, accepted)
        assert encoding is None and text.startswith(b"#"), accepted
