"""Large bodies that never end stay within the memory budget and the port's share."""

import socket
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest

from rest.proxies import PATIENCE_S, SMALL, media, open_port
from support.admin import create_topic
from support.deadline import watch
from support.metrics import scrape
from support.proc import memory_mib

pytestmark = pytest.mark.chronik_only

BUDGET_MIB, PORT_MIB = 96, 32
CALLERS = 200


def test_unfinished_bodies_stay_within_the_budget_and_their_memory_is_given_back(new_broker, record_property):
    broker = new_broker(properties=dict(SMALL))
    proxy = open_port(broker)
    broker.start()
    create_topic(broker.bootstrap, "t")
    proxy.produce("t", [{"value": 1}])
    before, code = memory_mib(broker.pid, "RssAnon"), memory_mib(broker.pid, "RssFile")
    head = f"POST /topics/t HTTP/1.1\r\nHost: localhost\r\nContent-Type: {media('json')}\r\n"
    head += "Content-Length: 3000000\r\n\r\n"
    with ExitStack() as callers:
        for _ in range(CALLERS):
            caller = callers.enter_context(
                socket.create_connection((broker.host, urlsplit(proxy.url).port), PATIENCE_S)
            )
            caller.sendall(head.encode() + b" " * 2_900_000)
        proxy.produce("t", [{"value": 2}])
        held = scrape(broker).get('chronik_memory_held_bytes{kind="http_bodies"}', 0) / (1 << 20)
    # The budget has 25 MiB for the code of an optimized build.
    peak = lambda: memory_mib(broker.pid) - max(0, code - 25)
    assert peak() < BUDGET_MIB + PORT_MIB and held > PORT_MIB / 2
    left = watch("free memory", lambda: memory_mib(broker.pid, "RssAnon") - before, lambda it: it < PORT_MIB)
    record_property("unfinished bodies", f"peak {peak():.0f} MiB, {held:.0f} counted, {left:.0f} left")
    assert peak() < BUDGET_MIB + PORT_MIB
