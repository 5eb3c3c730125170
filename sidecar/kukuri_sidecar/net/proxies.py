"""Selects the HTTP proxy for a URL, from the configuration or from the usual environment variables."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from contextlib import suppress
from urllib.parse import urlsplit

_PORTS = {"http": 80, "https": 443}


def is_proxy_url(text: str) -> bool:
    """Return whether ``text`` is a proxy URL that we support: http or https, with a host, perhaps a port."""
    try:
        parts = urlsplit(text)
        return parts.scheme in _PORTS and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False


def proxy_for(url: str, configured: str | None, environ: Mapping[str, str]) -> str | None:
    """Return the proxy URL to use for ``url``, or None to connect directly.

    A ``configured`` proxy always wins. Otherwise the proxy comes from ``https_proxy``, ``http_proxy`` or
    ``all_proxy`` (also in upper case). These variables do not apply if ``url`` points to loopback or matches
    ``no_proxy``. A variable with an unsupported proxy scheme is ignored.

    Peers can send us malformed URLs, so a parse error in ``url`` returns None instead of raising.
    """
    if configured is not None:
        return configured
    try:
        parts = urlsplit(url)
        port = parts.port or _PORTS[parts.scheme]
    except ValueError:
        return None
    proxy = _read(environ, f"{parts.scheme}_proxy") or _read(environ, "all_proxy")
    if not proxy or _is_spared(parts.hostname or "", port, _read(environ, "no_proxy")):
        return None
    proxy = proxy if "://" in proxy else f"http://{proxy}"
    return proxy if is_proxy_url(proxy) else None


def _read(environ: Mapping[str, str], name: str) -> str:
    return (environ.get(name) or environ.get(name.upper()) or "").strip()


def _is_spared(host: str, port: int, no_proxy: str) -> bool:
    host = host.removesuffix(".")
    ip = None
    with suppress(ValueError):
        ip = ipaddress.ip_address(host)
    if host == "localhost" or (ip and ip.is_loopback):
        return True
    for entry in filter(None, (entry.strip().lower() for entry in no_proxy.split(","))):
        if entry in ("*", host, f"{host}:{port}") or host.endswith("." + entry.lstrip(".")):
            return True
        with suppress(ValueError):
            if ip and ip in ipaddress.ip_network(entry, strict=False):
                return True
    return False
