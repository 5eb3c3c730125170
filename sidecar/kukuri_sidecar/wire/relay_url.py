"""Normalises relay URLs. We use the canonical URL to identify a relay, dial it and authenticate to it.

Published addresses, tickets and RPC results keep the original URL, so that applications recognise the URL
that they configured. Source: iroh-base 1.6.0 src/relay_url.rs, and the WHATWG URL standard for paths.
"""

from __future__ import annotations

import string
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv6Address
from urllib.parse import quote, urlsplit

from kukuri_sidecar.errors import DecodeError

_DEFAULT_PORTS = {"http": 80, "https": 443}
_UNESCAPED = "".join(one for one in string.punctuation if one not in '"<>^`{}')


def canonical_relay_url(url: str) -> str:
    """Normalise a relay URL to ``scheme://host[:port]/[path/]``. Raises DecodeError if it is invalid.

    The host is lower-cased and loses any trailing dot. A default port, user info, query and fragment are
    removed.
    """
    try:
        parts = urlsplit(url.replace("\\", "/"))
        host, port = (parts.hostname or "").removesuffix("."), parts.port
        path = _canonical_path(parts.path)
        if any(one in host for one in ":[]"):
            host = f"[{IPv6Address(host)}]"
            urlsplit(f"//{host}")  # raises ValueError if the IPv6 scope id contains a stray bracket
    except ValueError as exc:
        raise DecodeError("address", 0, str(exc)) from None
    if parts.scheme not in _DEFAULT_PORTS or not host or host.endswith("."):
        raise DecodeError("address", 0, "an http or https URL with a host expected")
    authority = host if port in (None, _DEFAULT_PORTS[parts.scheme]) else f"{host}:{port}"
    return f"{parts.scheme}://{authority}{path}"


@lru_cache(64)  # cached because the same few relay URLs are compared very often
def relay_key(url: str) -> str:
    """Return a key for comparing relay URLs: the canonical form, or ``url`` itself if it is invalid."""
    try:
        return canonical_relay_url(url)
    except DecodeError:
        return url


def distinct_relays(urls: Iterable[str]) -> tuple[str, ...]:
    """Remove URLs that name the same relay as an earlier URL. The remaining URLs keep their spelling."""
    first: dict[str, str] = {}
    for url in urls:
        first.setdefault(relay_key(url), url)
    return tuple(first.values())


def is_among(url: str, relays: Iterable[str]) -> bool:
    """Return whether ``url`` is in ``relays``, comparing canonical forms."""
    return relay_key(url) in map(relay_key, relays)


def _canonical_path(path: str) -> str:
    segments: list[str] = []
    for segment in path.removesuffix("/").split("/")[1:]:
        dots = segment.lower().replace("%2e", ".")
        if dots == "..":
            del segments[-1:]
        elif dots != ".":
            segments.append(quote(segment, safe=_UNESCAPED))
    return "/".join(["", *segments, ""])
