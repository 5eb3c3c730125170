"""What Linux and macOS say about IPv6 addresses. The real Linux is asked in `tests/lab`."""

import errno
import sys
from ipaddress import IPv6Address

import pytest

from kits.named_rows import table
from kukuri_sidecar.net import address_states
from kukuri_sidecar.net.address_states import State, ask_darwin, parse_table, states

OWN = "en0", IPv6Address("2001:db8::7")


@table(
    ("flags", "state"),
    {
        "permanent": ("80", State.CURRENT),
        "temporary": ("01", State.CURRENT),
        "deprecated": ("21", State.DEPRECATED),
        "tentative": ("c0", State.UNUSABLE),
        "tentative and deprecated": ("60", State.UNUSABLE),
        "optimistic": ("44", State.CURRENT),
        "duplicate": ("88", State.UNUSABLE),
    },
)
def test_the_flags_of_linux(flags, state):
    assert parse_table(f"20010db8000000000000000000000007 04 40 00 {flags}      en0\n") == {OWN: state}


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reads a file")
def test_a_sandbox_that_hides_the_table_leaves_the_states_unknown(monkeypatch, tmp_path):
    monkeypatch.setattr(address_states, "TABLE", tmp_path / "hidden")
    assert states([OWN]) == {}


@pytest.mark.skipif(sys.platform == "win32", reason="it has no ioctl")
@table(
    ("flags", "state"),
    {
        "temporary": (0xC0, State.CURRENT),
        "deprecated": (0xD0, State.DEPRECATED),
        "tentative": (0x42, State.UNUSABLE),
        "duplicate": (0x44, State.UNUSABLE),
    },
)
def test_the_flags_of_macos(monkeypatch, flags, state):
    def kernel(_socket, code, request):
        assert len(request) == code >> 16 & 0x1FFF  # An ioctl's number holds the size of its struct.
        if (request[:16].rstrip(b"\0"), request[16], request[24:40]) != (b"en0", 28, OWN[1].packed):
            raise OSError(errno.EADDRNOTAVAIL, "no such address")
        return request[:16] + flags.to_bytes(4, sys.byteorder) + request[20:]

    monkeypatch.setattr("fcntl.ioctl", kernel)
    assert ask_darwin([("en0", IPv6Address("2001:db8::8")), OWN]) == {OWN: state}
