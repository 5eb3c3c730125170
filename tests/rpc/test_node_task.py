import gc
from collections.abc import Iterator

import pytest

from kukuri_sidecar.rpc import node_task
from kukuri_sidecar.rpc.node_task import NodeTask


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture
def unfrozen() -> Iterator[None]:
    gc.unfreeze()
    yield
    gc.unfreeze()


@pytest.mark.anyio
@pytest.mark.usefixtures("unfrozen")
async def test_the_collector_skips_loaded_modules() -> None:
    await NodeTask(lambda: None).start_loading()
    assert gc.get_freeze_count() > 0


@pytest.mark.anyio
@pytest.mark.usefixtures("unfrozen")
async def test_a_missing_module_is_reported_to_the_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail() -> None:
        raise ImportError("gone")

    monkeypatch.setattr(node_task, "load", fail)
    with pytest.raises(ImportError):
        await NodeTask(lambda: None).start_loading()
