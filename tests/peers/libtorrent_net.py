"""Runs DHT nodes of libtorrent in this process, each on its own loopback address."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, Target
from peers.wheels import need

ANSWER_S = 20.0
SETTLE_S = 15.0

QUIET: dict[str, Any] = {
    "enable_dht": True,
    "enable_lsd": False,
    "enable_upnp": False,
    "enable_natpmp": False,
    "dht_bootstrap_nodes": "",  # otherwise the public routers are contacted
    "aio_threads": 1,
    "hashing_threads": 1,
}
# All nodes are on one machine, so libtorrent's protections against that are disabled.
TOLERANT: dict[str, Any] = {
    **QUIET,
    "dht_ignore_dark_internet": False,
    "dht_restrict_routing_ips": False,
    "dht_restrict_search_ips": False,
    "dht_prefer_verified_node_ids": False,
    "dht_block_ratelimit": 10_000,
    "dht_upload_rate_limit": 10_000_000,
}


class LibtorrentNode:
    """One session. Its methods block for up to 20 s: call them in a thread."""

    def __init__(self, host: str, settings: dict[str, Any]) -> None:
        need("libtorrent")
        import libtorrent

        self._lt = libtorrent
        category = libtorrent.alert.category_t
        mask = category.dht_notification | category.dht_operation_notification  # get_peers is an operation
        listen = f"[{host}]:0" if ":" in host else f"{host}:0"
        self.session = libtorrent.session({**settings, "listen_interfaces": listen, "alert_mask": mask})
        self.addr = SocketAddr(host, wait_for(self.session.listen_port, "a port"))

    def put(self, seed: bytes, value: bytes, salt: bytes = b"") -> int:
        """Put a byte string; the seq is one more than the last seen. Return how many nodes stored it."""
        self.session.pop_alerts()
        public = public_key(seed)
        self.session.dht_put_mutable_item(expanded(seed), public, value, salt)
        alert = self._alert(lambda alert: isinstance(alert, self._lt.dht_put_alert))
        return int(alert.num_success)

    def get(self, key: EndpointId, salt: bytes = b"") -> tuple[bytes | None, int]:
        """Return value and seq from the final answer to a get."""
        self.session.pop_alerts()
        self.session.dht_get_mutable_item(bytes(key), salt)
        alert = self._alert(
            lambda alert: isinstance(alert, self._lt.dht_mutable_item_alert) and alert.authoritative
        )
        item = alert.item
        value = item.get("value", item) if isinstance(item, dict) else item
        return (value if isinstance(value, bytes) else None), int(alert.seq)

    def announce(self, info_hash: Target, port: int) -> None:
        """Start to announce; libtorrent does not report the end."""
        self.session.dht_announce(self._lt.sha1_hash(bytes(info_hash)), port, 0)

    def peers(self, info_hash: Target) -> set[SocketAddr]:
        """Return the peers of the first answer that contains any."""
        self.session.pop_alerts()
        self.session.dht_get_peers(self._lt.sha1_hash(bytes(info_hash)))
        alert = self._alert(lambda alert: isinstance(alert, self._lt.dht_get_peers_reply_alert))
        return {SocketAddr(host, port) for host, port in alert.peers()}

    def silence(self) -> None:
        """Answer no queries from now on."""
        self.session.apply_settings({"enable_dht": False})

    def contacts(self) -> int:
        """Return the size of its routing table."""
        self.session.post_session_stats()
        alert = self._alert(lambda alert: isinstance(alert, self._lt.session_stats_alert))
        return int(alert.values["dht.dht_nodes"])

    def _alert(self, is_wanted: Any) -> Any:
        until = time.monotonic() + ANSWER_S
        while time.monotonic() < until:
            self.session.wait_for_alert(200)
            for alert in self.session.pop_alerts():
                if is_wanted(alert):
                    return alert
        raise AssertionError("libtorrent said nothing")


@contextmanager
def libtorrent_net(
    hosts: list[str], settings: dict[str, Any] = TOLERANT, contacts: int = 8
) -> Iterator[list[LibtorrentNode]]:
    """Start a node per host and introduce all to each other.

    This is needed because bootstrap routers never enter the routing tables.
    """
    nodes = [LibtorrentNode(host, settings) for host in hosts]
    for node in nodes:
        for other in nodes:
            if other is not node:
                node.session.add_dht_node(tuple(other.addr))
    for node in nodes:
        wait_for(lambda node=node: node.contacts() >= min(contacts, len(hosts) - 1), "contacts")
    try:
        yield nodes
    finally:
        for node in nodes:
            node.silence()


def expanded(seed: bytes) -> bytes:
    """Return the 64-byte expanded key, which libtorrent uses to sign."""
    digest = bytearray(hashlib.sha512(seed).digest())
    digest[0] &= 248
    digest[31] = digest[31] & 63 | 64
    return bytes(digest)


def public_key(seed: bytes) -> bytes:
    from kukuri_sidecar.wire.keys import SecretKey

    return bytes(SecretKey(seed).endpoint_id)


def wait_for(value: Any, what: str) -> Any:
    until = time.monotonic() + SETTLE_S
    while not (found := value()):
        assert time.monotonic() < until, f"no {what}"
        time.sleep(0.05)
    return found
