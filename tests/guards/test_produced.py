"""The last test of a complete run: a process has sent every documented event type and error kind."""

import pytest

from guards import produced
from kits.needs import has
from kukuri_sidecar.events import EVENTS
from kukuri_sidecar.rpc.schema.document import error_kinds

IN_THE_LAB = {"udp_blocked"}  # needs a firewall and an emulated network
IN_LONG_TESTS = {"peer.limit"}  # e2e/test_full_pool.py waits for it


@pytest.mark.alone
def test_everything_that_is_declared_was_produced(pytestconfig: pytest.Config) -> None:
    if folder := pytestconfig.option.produced:
        produced.load(folder)
        if folder.name == "test-rest":
            if not (first := folder.with_name("test")).exists():
                pytest.skip("run `make test` first, as only both tiers together can tell")
            produced.load(first)
    elif not produced.is_whole_run:
        pytest.skip("only a run of the whole suite can tell")
    declared = {str(event.__struct_config__.tag) for event in EVENTS}
    kinds = {error.kind for error in error_kinds()}
    assert declared - produced.EVENTS - IN_LONG_TESTS == set()
    assert kinds - produced.KINDS == (set() if has("lab") else IN_THE_LAB)
