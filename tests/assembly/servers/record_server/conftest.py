from contextlib import ExitStack, closing

import pytest

from kukuri_sidecar.assembly.servers.record_server.store import PacketStore


@pytest.fixture
def open_store():
    """Return a function that opens a store until the end of the test."""
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(closing(PacketStore(*arguments, **options)))
