"""Validation of the configuration beyond types: addresses, names, and fields that depend on each other."""

from __future__ import annotations

import re
from collections.abc import Sequence

from kukuri_sidecar.errors import DecodeError, InvalidConfig
from kukuri_sidecar.net.proxies import is_proxy_url
from kukuri_sidecar.node.config.fields import LEAST_CAP_BYTES_PER_S, OFF, PEER_LISTS, Config
from kukuri_sidecar.wire.addr import HostPort, SocketAddr, is_relay_url
from kukuri_sidecar.wire.pasted import clean_address
from kukuri_sidecar.wire.ticket import parse_peer

# Maximum length of the domain in "_iroh.<key>.<domain>". The prefix takes 59 characters, so the full name
# stays safely below the DNS limit of 253.
MAX_ORIGIN_CHARS = 180
# The relay token is sent in an HTTP header, so it must be printable ASCII.
_TOKEN = re.compile(r"[!-~]{0,4096}", re.ASCII)


def validate_config(config: Config) -> None:
    """Raise InvalidConfig if a value is invalid. The error names the field and, for a list, the item."""
    for field in PEER_LISTS:
        for index, text in enumerate(getattr(config, field)):
            try:
                parse_peer(text)
            except DecodeError as exc:
                advice = "; use only the `ticket` that `serve keeper` prints" if "keepers" in field else ""
                raise InvalidConfig(
                    f"{field}[{index}]: not an endpoint id, address or ticket ({exc.reason}){advice}",
                    field=field,
                    index=index,
                ) from None
    binds = (("net.bind_v4", config.net.bind_v4, False), ("net.bind_v6", config.net.bind_v6, True))
    for field, bind, is_ipv6 in binds:
        address = bind_address(bind, field)
        if address is not None and address.is_ipv6 is not is_ipv6:
            raise InvalidConfig(f"{field}: address of the other family", field=field, index=None)
    if all(bind in (None, OFF) for _, bind, _ in binds):
        raise InvalidConfig("net: at least one address family must stay on", field="net.bind_v4", index=None)
    for index, text in enumerate(config.net.advertise):
        try:
            SocketAddr.parse(text)
        except DecodeError as exc:
            raise InvalidConfig(
                f"net.advertise[{index}]: {exc.reason}", field="net.advertise", index=index
            ) from None
    for index, text in enumerate(config.dht.bootstrap_nodes):
        try:
            HostPort.parse(text)
        except DecodeError as exc:
            raise InvalidConfig(
                f"dht.bootstrap_nodes[{index}]: {exc.reason}", field="dht.bootstrap_nodes", index=index
            ) from None
    for field, texts, is_good, expected in (
        ("dns.origins", config.dns.origins, is_origin, "a domain name"),
        ("dns.servers", config.dns.servers, _is_address, "an IP address and a port"),
        ("pkarr.relays", config.pkarr.relays, is_relay_url, "an http or https URL"),
        ("relay.urls", config.relay.urls, is_relay_url, "an http or https URL"),
    ):
        for index, text in enumerate(texts):
            if not is_good(text):
                raise InvalidConfig(f"{field}[{index}]: {expected} expected", field=field, index=index)
    if not _TOKEN.fullmatch(config.relay.token or ""):
        raise InvalidConfig(
            "relay.token: up to 4096 printable ASCII characters expected", field="relay.token", index=None
        )
    if config.net.proxy_url is not None and not is_proxy_url(config.net.proxy_url):
        raise InvalidConfig(
            "net.proxy_url: an http, https or socks5 URL expected", field="net.proxy_url", index=None
        )
    for name in ("up_bytes_per_s", "down_bytes_per_s"):
        if 0 < getattr(config.bandwidth, name) < LEAST_CAP_BYTES_PER_S:
            field = f"bandwidth.{name}"
            raise InvalidConfig(
                f"{field}: 0 or at least {LEAST_CAP_BYTES_PER_S} expected", field=field, index=None
            )
    connect = config.connect
    if connect.backoff_min_ms > connect.backoff_max_ms:
        raise InvalidConfig(
            "connect.backoff_min_ms exceeds connect.backoff_max_ms",
            field="connect.backoff_min_ms",
            index=None,
        )


def is_origin(text: str) -> bool:
    """Return whether ``text`` is a valid domain, short enough to prefix with ``_iroh.<key>.``.

    A trailing dot is allowed.
    """
    text = text.removesuffix(".")
    try:
        HostPort.parse(f"{text}:53")
    except DecodeError:
        return False
    return len(text) <= MAX_ORIGIN_CHARS


def _is_address(text: str) -> bool:
    try:
        SocketAddr.parse(text)
    except DecodeError:
        return False
    return True


def bind_address(text: str | None, field: str) -> SocketAddr | None:
    """Parse a configured bind address; None if the address family is switched off."""
    return None if text in (None, OFF) else parse_bind(text, field)


def parse_binds(texts: str | Sequence[str], field: str) -> tuple[SocketAddr, ...]:
    """Parse a server's bind addresses. Of several in one address family, the last counts."""
    addresses = [parse_bind(text, field) for text in ([texts] if isinstance(texts, str) else texts)]
    return tuple({address.is_ipv6: address for address in addresses}.values())


def parse_bind(text: str, field: str) -> SocketAddr:
    """Parse a bind address; port 0 lets the operating system choose."""
    text = clean_address(text)
    zero = text.endswith(":0")
    try:
        address = SocketAddr.parse(text[:-1] + "1" if zero else text)
    except DecodeError as exc:
        raise InvalidConfig(f"{field}: {exc.reason}", field=field, index=None) from None
    return SocketAddr(address.host, 0) if zero else address
