"""The client's version, which is also that of the oldest sidecar that a kept sidecar accepts."""

import re

from kukuri_client.errors import SidecarTooOld

VERSION = "0.11.0"


def require_version(sidecar: str) -> None:
    """Raise SidecarTooOld if a sidecar of this version is older than the client."""
    if _parts(sidecar) < _parts(VERSION):
        raise SidecarTooOld(sidecar, VERSION)


def _parts(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d+", version)[:3]]
