"""Health tells a silent source from a slow one, although a quicker source always ends the look-up."""

from asyncio import sleep

import anyio
import pytest

from kukuri_sidecar.net.dns_exchange import Exchange
from kukuri_sidecar.net.dns_library import dns
from sim.town.town import in_town

DNS = {"enable_dns": True, "dns": {"origins": ["ids.test."], "servers": ["11.0.0.53:53"]}}
PROMISED_S = {"dns": 15, "pkarr": 20}


class Server:
    """Delays the answers of the DNS server or of the pkarr relay. None is silence."""

    def __init__(self, town, monkeypatch, source):
        self.delay_s, self.queries = None, 0
        exchange = town.pkarr.exchange

        async def by_dns(query):
            query._tally.asked()
            await self._wait()
            query._response = dns.message.make_response(query._query)
            return True

        async def by_http(*request):
            await self._wait()
            return await exchange(*request)

        if source == "dns":  # The town has no sockets for DNS.
            monkeypatch.setattr(Exchange, "by_udp", by_dns)
            monkeypatch.setattr(Exchange, "by_tcp", by_dns)
        else:
            monkeypatch.setattr(town.pkarr, "exchange", by_http)

    async def _wait(self):
        self.queries += 1
        await (anyio.sleep_forever() if self.delay_s is None else sleep(self.delay_s))


async def setting(town, monkeypatch, source):
    """Return the server, and functions for a look-up that it loses and for its health."""
    ada = await town.laptop().start()
    await sleep(15)
    server = Server(town, monkeypatch, source)
    ben = await town.laptop({"publish": {"dns_pkarr": "none"}} | (DNS if source == "dns" else {})).start()
    await sleep(15)

    async def look_up():
        found = await ben.call("discovery.resolve", endpoint_id=ada.id)
        assert source not in found["latency_ms"] | found["source_errors"]

    async def state():
        return (await ben.call("health.get"))["components"][source]["state"]

    assert await state() == "idle"
    return server, look_up, state


@pytest.mark.parametrize("source", PROMISED_S)
@in_town
async def test_a_silent_source_is_reported_and_recovers(town, monkeypatch, source):
    server, look_up, state = await setting(town, monkeypatch, source)
    await look_up()
    assert await state() == "starting"
    await sleep(PROMISED_S[source])
    assert await state() == "failed"
    server.delay_s = 0
    await sleep(25)
    assert await state() == "ok"


@pytest.mark.parametrize("source", PROMISED_S)
@in_town
async def test_a_slow_source_is_ok_at_little_cost_until_it_falls_silent(town, monkeypatch, source):
    server, look_up, state = await setting(town, monkeypatch, source)
    server.delay_s = 0.9
    for _ in range(10):
        await look_up()
        await sleep(5)
        assert await state() == "ok"
    await sleep(130)
    assert server.queries <= 10 + 2 * (4 if source == "dns" else 1)  # DNS repeats a query thrice in 0.9 s.
    server.delay_s = None
    await look_up()
    await sleep(PROMISED_S[source])
    assert await state() in ("degraded", "failed")
