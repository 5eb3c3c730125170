"""A sidecar, the system's resolver and a faulty DNS server, in a namespace that nothing can leave."""

import sys

import anyio
import pytest

from lab.net import lab, needs_lab
from peers.serve import serving
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.net, pytest.mark.long, needs_lab]

SERVER = """
import socket, sys, threading, dns.message, dns.query, dns.rrset
udp, dead = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
udp.bind(("127.0.0.1", 53))
dead.bind(("127.0.0.2", 53))
print("ready", flush=True)
while True:
    query, _, client = dns.query.receive_udp(udp)
    response, [question] = dns.message.make_response(query), query.question
    if question.rdtype.name == "A":
        response.answer.append(dns.rrset.from_text(question.name, 30, "IN", "A", "127.0.0.1"))
    elif sys.argv[2] == "False":
        continue
    threading.Timer(float(sys.argv[1]), udp.sendto, (response.to_wire(), client)).start()
"""
MOUNT = ("unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"')
GOOD, DEAD = "nameserver 127.0.0.1\n", "nameserver 127.0.0.2\n"
CONFIG = {
    "enable_dht": True,
    "enable_pkarr": True,
    "net": {"bind_v4": "0.0.0.0:0", "port_mapping": False},
    "dns": {"origins": [], "public_fallback": False},
    "relay": {"mode": "fallback", "urls": ["http://relay.test/"]},
    "pkarr": {"relays": ["http://pkarr.test:81"]},
    "dht": {"bootstrap_nodes": ["dht.test:82"]},
}


async def _until_up(ada):
    """Return the seconds after which each service worked."""
    start, took_s = anyio.current_time(), {}
    while len(took_s) < 3 and anyio.current_time() < start + 60:
        health = (await ada.call("health.get"))["components"]
        up = [name for name in ("relay", "pkarr") if health[name]["state"] == "ok"]
        if (await ada.call("metrics.get"))["dht"]["nodes_good"]:
            up.append("dht")
        took_s = dict.fromkeys(up, round(anyio.current_time() - start, 1)) | took_s
        await anyio.sleep(0.2)
    return took_s


@pytest.mark.parametrize(
    ("servers", "delay_s", "has_aaaa"),
    [
        pytest.param(GOOD, 3.5, True, id="slow"),
        pytest.param(DEAD + GOOD, 0, True, id="first server dead"),
        pytest.param(GOOD, 0, False, id="AAAA dropped"),
        pytest.param(DEAD + GOOD, 3.5, False, id="all at once", marks=pytest.mark.slow),
    ],
)
async def test_relay_pkarr_and_dht_come_up(tmp_path, servers, delay_s, has_aaaa):
    (tmp_path / "resolv.conf").write_text(servers)
    with lab() as net:
        prefix = net.host().prefix
        line = [*prefix, sys.executable, "-c", SERVER, str(delay_s), str(has_aaaa)]
        async with (
            serving("relay", "--bind", "127.0.0.1:80", prefix=prefix),
            serving("pkarr-relay", "--bind", "127.0.0.1:81", prefix=prefix),
            serving("dht", "--bind", "127.0.0.1:82", prefix=prefix),
            await anyio.open_process(line, stderr=None) as names,
        ):
            try:
                await names.stdout.receive()
                async with node(
                    prefix=(*prefix, *MOUNT, str(tmp_path / "resolv.conf")), config=CONFIG
                ) as ada:
                    took_s = await _until_up(ada)
            finally:
                names.kill()
    print(took_s)
    assert sorted(took_s) == ["dht", "pkarr", "relay"]
