"""Errors of binding a socket, in the same words on every system: Windows translates its own texts."""

from __future__ import annotations

import errno
import sys

IN_USE = "Address already in use"
_TEXTS = {errno.EADDRINUSE: IN_USE, errno.EADDRNOTAVAIL: "Cannot assign requested address"}


def bind_error(exc: OSError, name: object) -> OSError:
    """Return the system's error with ``name``, an address or a link, as ``filename``."""
    code = exc.errno
    # Another program or Windows itself has reserved the port.
    if sys.platform == "win32" and code == errno.EACCES:
        code = errno.EADDRINUSE
    return OSError(code, _TEXTS.get(code or 0, exc.strerror), str(name))
