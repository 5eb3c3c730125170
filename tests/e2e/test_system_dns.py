"""Lookups through the servers of resolv.conf, in a namespace that nothing can leave."""

import sys

import anyio
import pytest

from lab.net import needs_lab
from peers.capture import captured
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

# Our own server cannot listen on an address with a scope.
SERVER = """
import socket, sys, dns.flags, dns.message, dns.query, dns.rrset
address = ("fe80::1", 53, 0, socket.if_nametoindex("eth"))
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.bind(address)
listener = socket.create_server(address, family=socket.AF_INET6)
print("ready", flush=True)
query, _, client = dns.query.receive_udp(udp)
response = dns.message.make_response(query)
if sys.argv[1] == "tcp":
    response.flags |= dns.flags.TC
    dns.query.send_udp(udp, response, client)
    tcp, _ = listener.accept()
    response = dns.message.make_response(dns.query.receive_tcp(tcp)[0])
response.answer.append(dns.rrset.from_text(query.question[0].name, 30, "IN", "TXT", "addr=198.18.0.7:7"))
dns.query.send_tcp(tcp, response) if sys.argv[1] == "tcp" else dns.query.send_udp(udp, response, client)
sys.stdin.read()
"""
CONFIG = {
    "enable_dht": False,
    "net": {"port_mapping": False},
    "dns": {"origins": ["iroh.test."], "public_fallback": False},
}
STRANGER = "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"


@pytest.mark.long
@pytest.mark.parametrize("transport", ["udp", "tcp"])
@pytest.mark.repeated
async def test_a_link_local_name_server_is_asked(tmp_path, transport):
    (tmp_path / "resolv.conf").write_text("nameserver fe80::1%eth\n")
    mount = ["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"']
    with captured() as space:
        await anyio.run_process([*space.prefix, "ip", "addr", "add", "fe80::1/64", "dev", "eth", "nodad"])
        line = [*space.prefix, sys.executable, "-c", SERVER, transport]
        async with await anyio.open_process(line, stderr=None) as server:
            try:
                await server.stdout.receive()
                prefix = [*space.prefix, *mount, str(tmp_path / "resolv.conf")]
                async with node(prefix=prefix, config=CONFIG) as host:
                    found = await host.call("discovery.resolve", endpoint_id=STRANGER, sources=["dns"])
            finally:
                server.kill()
    assert [one["address"] for one in found["addresses"]] == ["198.18.0.7:7"]
