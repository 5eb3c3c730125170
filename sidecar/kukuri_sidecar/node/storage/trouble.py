"""The reasons why a file of the profile is not up to date."""

from __future__ import annotations

import errno
from enum import StrEnum


class Trouble(StrEnum):
    """A cause and its remedy, for health and the result of ``shutdown``. The most serious comes first."""

    SHARED = (
        "another computer has opened this profile too, which loses data: close the application on both, "
        "and give each a profile on its own disk"
    )
    FULL = "the profile cannot be written, because the disk is full: free some space"
    FAILED = "the profile cannot be written: check the disk and the permissions of the folder"
    BUSY = "the profile cannot be written, because another program has locked a file: close that program"
    # These two lose nothing when the process ends.
    BYPASSED = "another program has locked a history file, so a spare file is in use: close that program"
    REPLACED = (
        "another program has replaced open files of the profile: move the profile out of synced folders"
    )

    @property
    def loses_data(self) -> bool:
        """Whether the profile lacks some of the node's state."""
        return self not in (Trouble.BYPASSED, Trouble.REPLACED)


def trouble_of(exc: BaseException) -> Trouble:
    """Classify an OSError, or a StorageError that was raised from one."""
    number = getattr(exc.__cause__ or exc, "errno", None)
    return Trouble.FULL if number in (errno.ENOSPC, errno.EDQUOT) else Trouble.FAILED
