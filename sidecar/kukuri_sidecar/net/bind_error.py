"""Gives socket bind errors the same English text on every system. Windows would otherwise localise them."""

from __future__ import annotations

import errno
import sys

IN_USE = "Address already in use"
_TEXTS = {errno.EADDRINUSE: IN_USE, errno.EADDRNOTAVAIL: "Cannot assign requested address"}


def bind_error(exc: OSError, name: object) -> OSError:
    """Return a copy of ``exc`` whose ``filename`` is ``name``, the address or interface being bound."""
    code = exc.errno
    # Windows reports EACCES when another program, or Windows itself, has reserved the port.
    if sys.platform == "win32" and code == errno.EACCES:
        code = errno.EADDRINUSE
    return OSError(code, _TEXTS.get(code or 0, exc.strerror), str(name))
