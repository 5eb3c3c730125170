"""The certificates that a Linux system trusts, parsed again only when their files have changed.

truststore finds the same ones, but parses them all for each connection.
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Iterable
from contextlib import suppress
from math import inf
from threading import Lock
from time import monotonic

RELOAD_PAUSE_S = 60.0  # Ours: files that change all the time must not cost each connection a copy of its own.
# Where distributions keep their bundle. The first that exists counts if OpenSSL's own paths have nothing,
# as when OpenSSL was built on another system.
BUNDLES = (
    "/etc/ssl/cert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/cert.pem",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/ssl/ca-bundle.pem",
)
_HASHED_NAME = re.compile(r"[0-9a-fA-F]{8}\.[0-9]")  # In a folder, OpenSSL looks only for such names.


class SystemTrust(ssl.SSLContext):
    """A client's context for httpcore and ``tls.start_tls``, which use only these two methods.

    OpenSSL cannot drop a certificate from a context, so connections use an inner one that is replaced.
    """

    def __init__(self, protocol: int) -> None:
        self._lock = Lock()
        self._alpn: list[str] = []
        self._loaded: ssl.SSLContext | None = None
        self._stamp: int | None = None
        self._reload_at = -inf

    def set_alpn_protocols(self, alpn_protocols: Iterable[str]) -> None:
        """Offer these protocols in later connections. This does not block."""
        self._alpn = list(alpn_protocols)

    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        """Begin a connection. Blocks, so call it in a thread. Raises OSError if a bundle cannot be read."""
        if not server_hostname:  # OpenSSL would then accept a certificate for any name.
            raise ValueError("a TLS connection needs the name of its server")
        with self._lock:
            context = self._current()
            context.set_alpn_protocols(self._alpn)
            return context.wrap_bio(incoming, outgoing, server_side, server_hostname, session)

    def _current(self) -> ssl.SSLContext:
        if self._loaded and monotonic() < self._reload_at:
            return self._loaded
        defaults = ssl.get_default_verify_paths()
        has_defaults = defaults.cafile or (defaults.capath and _hashed_files(defaults.capath))
        bundle = defaults.cafile if has_defaults else next(filter(os.path.isfile, BUNDLES), None)
        folders = os.environ.get(defaults.openssl_capath_env, defaults.openssl_capath).split(os.pathsep)
        hashed = [path for folder in folders for path in _hashed_files(folder)] if has_defaults else []
        stamp = hash(tuple(map(_version_of, [bundle, *hashed] if bundle else hashed)))
        # An open connection keeps its context in memory, so an equal one would be a second copy.
        if self._loaded and stamp == self._stamp:
            return self._loaded
        self._loaded = None
        context = ssl.SSLContext(self.protocol)
        if has_defaults:
            context.set_default_verify_paths()
        elif bundle:
            context.load_verify_locations(bundle)
        # OpenSSL hides a failure to read its default bundle, which may pass, as when no descriptor is free.
        has_failed = bundle and not context.cert_store_stats()["x509"]
        self._loaded, self._stamp = context, None if has_failed else stamp
        self._reload_at = monotonic() + RELOAD_PAUSE_S
        return context


def _hashed_files(folder: str) -> list[str]:
    with suppress(OSError):
        return [
            os.path.join(folder, one) for one in sorted(os.listdir(folder)) if _HASHED_NAME.fullmatch(one)
        ]
    return []


def _version_of(path: str) -> tuple[object, ...]:
    with suppress(OSError):
        status = os.stat(path)
        return path, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
    return (path,)
