"""Exit codes of a process whose node could not start."""

from __future__ import annotations

from kukuri_sidecar.errors import (
    IdentityCorrupt,
    InternalError,
    InvalidConfig,
    InvalidParams,
    ProfileInUse,
    ProfileLocked,
    ProfileTooNew,
    ProtocolMismatch,
    SidecarError,
    StorageError,
)
from kukuri_sidecar.rpc.lifetime import EXIT_INTERNAL_ERROR

# If `initialize` fails and the application then closes stdin, the error determines the exit code.
EXIT_CODES: dict[type[SidecarError], int] = {
    InvalidParams: 2,
    ProtocolMismatch: 2,
    InvalidConfig: 2,
    StorageError: 2,
    ProfileLocked: 2,
    ProfileTooNew: 2,
    ProfileInUse: 3,
    IdentityCorrupt: 4,
    InternalError: EXIT_INTERNAL_ERROR,
}
