"""The error messages are the same on every system, for hosts and for `doctor`."""

from __future__ import annotations

import errno
import socket
import sys

import pytest

from kukuri_sidecar.net.bind_error import IN_USE, bind_error


def test_the_words_are_those_of_linux() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as one:
        one.bind(("127.0.0.1", 0))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as two, pytest.raises(OSError) as caught:  # noqa: PT011
            two.bind(one.getsockname())
    error = bind_error(caught.value, "[::]:1")
    assert (error.errno, error.strerror, error.filename) == (errno.EADDRINUSE, IN_USE, "[::]:1")
    foreign = OSError(errno.EADDRNOTAVAIL, "Die angeforderte Adresse ist in diesem Kontext ungültig")
    assert bind_error(foreign, "").strerror == "Cannot assign requested address"


def test_windows_denies_a_port_that_somebody_has_for_himself(monkeypatch: pytest.MonkeyPatch) -> None:
    denied = PermissionError(errno.EACCES, "Permission denied")
    monkeypatch.setattr(sys, "platform", "linux")
    assert bind_error(denied, "").errno == errno.EACCES, "a port below 1024"
    monkeypatch.setattr(sys, "platform", "win32")
    assert bind_error(denied, "").strerror == IN_USE
