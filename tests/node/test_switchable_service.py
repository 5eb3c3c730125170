"""A service that is enabled and disabled while the node runs; on the virtual clock."""

from __future__ import annotations

from collections.abc import AsyncIterator

import anyio
import pytest
from anyio.abc import TaskStatus

from kukuri_sidecar.node.switchable_service import SwitchableService

pytestmark = pytest.mark.anyio


class Service:
    """Takes a second to start, and records when it runs."""

    def __init__(self) -> None:
        self.lives = 0
        self.alive = 0

    async def run(self, *, task_status: TaskStatus[None]) -> None:
        await anyio.sleep(1)
        self.lives += 1
        self.alive += 1
        assert self.alive == 1
        task_status.started()
        try:
            await anyio.sleep_forever()
        finally:
            self.alive -= 1


@pytest.fixture
def service() -> Service:
    return Service()


@pytest.fixture(params=[True, False])
async def switch(service: Service, request: pytest.FixtureRequest) -> AsyncIterator[SwitchableService]:
    switch = SwitchableService(service.run, is_on=request.param)
    async with anyio.create_task_group() as tasks:
        await tasks.start(switch.run)
        assert service.alive == request.param
        yield switch
        tasks.cancel_scope.cancel()


async def test_whoever_switches_waits_until_it_is_so(switch: SwitchableService, service: Service) -> None:
    for is_on in (True, False, False, True):
        await switch.turn(is_on)
        assert service.alive == is_on
    assert service.lives == 2


async def test_it_begins_anew_only_if_it_is_on(switch: SwitchableService, service: Service) -> None:
    await switch.turn(True)
    await switch.turn(True, anew=True)
    assert (service.alive, service.lives) == (1, 2)
    await switch.turn(False, anew=True)
    assert (service.alive, service.lives) == (0, 2)
