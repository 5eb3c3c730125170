"""Access control lists on Windows, where a file's mode does not say who may read it."""

from __future__ import annotations

import sys
from functools import cache
from pathlib import Path

if sys.platform == "win32":
    import ctypes
    from ctypes import byref, wintypes

    CURRENT_PROCESS_TOKEN = -4  # the pseudo handle that GetCurrentProcessToken returns (winnt.h)
    # The TokenUser member of the enum TOKEN_INFORMATION_CLASS (winnt.h).
    TOKEN_USER = 1
    DACL_SECURITY_INFORMATION = 4  # from winnt.h
    SDDL_REVISION_1 = 1  # from sddl.h

    _advapi32 = ctypes.WinDLL("advapi32", use_last_error=True)

    def close_to_others(path: Path) -> None:
        """Restrict a file to the current user. Raises OSError if the file system does not support ACLs."""
        _check(_advapi32.SetFileSecurityW(str(path), DACL_SECURITY_INFORMATION, _user_only_descriptor()))

    @cache
    def _user_only_descriptor() -> ctypes.c_void_p:
        """Return a cached, never freed security descriptor that admits only the current user.

        Granting access to the file's owner would be too broad: the whole Administrators group owns the files
        that an elevated process creates.
        """
        found, size = ctypes.create_string_buffer(256), wintypes.DWORD()
        token = wintypes.HANDLE(CURRENT_PROCESS_TOKEN)
        _check(_advapi32.GetTokenInformation(token, TOKEN_USER, found, len(found), byref(size)))
        user, descriptor = wintypes.LPWSTR(), ctypes.c_void_p()
        _check(_advapi32.ConvertSidToStringSidW(ctypes.c_void_p.from_buffer(found), byref(user)))
        _check(
            _advapi32.ConvertStringSecurityDescriptorToSecurityDescriptorW(
                f"D:P(A;;FA;;;{user.value})", SDDL_REVISION_1, byref(descriptor), None
            )
        )
        return descriptor

    def _check(is_done: int) -> None:
        if not is_done:
            raise ctypes.WinError(ctypes.get_last_error())
