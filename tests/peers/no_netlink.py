"""Runs a command as a unit with ``RestrictAddressFamilies`` does, on a network that leads nowhere.

The first argument is the name of the errno with which a netlink socket fails, or ``allowed``.
"""

import ctypes
import errno
import os
import platform
import socket
import struct
import subprocess
import sys

from isolation import isolate

ADDRESS = "192.168.77.2"
SOCKET_CALL = {"x86_64": 41, "aarch64": 198}
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06  # linux/bpf_common.h
FAIL, ALLOW, CALL_OFFSET, FIRST_ARGUMENT_OFFSET = 0x0005_0000, 0x7FFF_0000, 0, 16  # linux/seccomp.h
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, MODE_FILTER = 22, 38, 2


def forbid_netlink(error: int) -> None:
    steps = [
        (LOAD, 0, 0, CALL_OFFSET),
        (JUMP_IF_EQUAL, 0, 3, SOCKET_CALL[platform.machine()]),
        (LOAD, 0, 0, FIRST_ARGUMENT_OFFSET),
        (JUMP_IF_EQUAL, 0, 1, socket.AF_NETLINK),
        (RETURN, 0, 0, FAIL | error),
        (RETURN, 0, 0, ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or prctl(PR_SET_SECCOMP, MODE_FILTER, program, 0, 0):
        raise OSError(ctypes.get_errno(), "no seccomp filter")


if __name__ == "__main__":
    isolate()
    steps = f"link add name eth0 type veth peer name far\naddr add {ADDRESS}/24 dev eth0\n"
    steps += "link set eth0 up\nlink set far up\n"
    subprocess.run(["ip", "-batch", "-"], input=steps, text=True, check=True)
    if sys.argv[1] != "allowed":
        forbid_netlink(getattr(errno, sys.argv[1]))
    os.execvp(sys.argv[2], sys.argv[2:])  # noqa: S606 - the test's own command
