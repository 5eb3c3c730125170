"""The installed aioquic is exactly the release that was reviewed."""

from __future__ import annotations

import importlib
import logging
from random import Random

import aioquic
import pytest

from guards import aioquic_reviewed
from kukuri_sidecar.proto import quic
from kukuri_sidecar.proto.quic.endpoint import EndpointCore
from kukuri_sidecar.proto.quic.fast_acks import FastRecovery
from kukuri_sidecar.proto.quic.fast_send import FastConnection
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.proto.quic.rpk import RawKeyContext
from kukuri_sidecar.wire.keys import SecretKey


def test_every_function_we_lean_on_is_the_reviewed_one() -> None:
    assert aioquic_reviewed.changed_sources() == []


@pytest.mark.parametrize("subclass", [FastConnection, FastRecovery, RawKeyContext])
def test_every_override_is_on_the_review_list(subclass: type) -> None:
    *ours, base, _ = subclass.__mro__
    names = {name for one in ours for name in vars(one) if name in vars(base) and not name.startswith("__")}
    assert names
    assert {f"{base.__name__}.{name}" for name in names} <= aioquic_reviewed.REVIEWED.keys()


def test_a_changed_function_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(aioquic_reviewed.REVIEWED, "QuicConnection.close", "0" * 16)
    assert aioquic_reviewed.changed_sources() == ["QuicConnection.close"]


@pytest.mark.parametrize("version", ["1.11.0", "1.12.1", "2.0.0"])
def test_another_release_is_refused_with_advice(version: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(aioquic, "__version__", version)
    with pytest.raises(ImportError, match=rf"{version} is installed. Install aioquic==1\.12\.0"):
        importlib.reload(quic)
    monkeypatch.undo()
    importlib.reload(quic)


def test_the_library_logs_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging.getLogger("quic"), "disabled", False)
    EndpointCore(SecretKey(bytes(32)), alpns=[], limits=QuicLimits(), rng=Random(0))
    assert not logging.getLogger("quic").isEnabledFor(logging.CRITICAL)
