"""A task of a fixture that crashes fails its test, and the run goes on."""

import anyio
import pytest
from anyio._backends import _trio


@pytest.mark.timeout(60)
def test_the_teardown_raises_the_crash():
    async def crash():
        raise ValueError("crashed")

    async def fixture():
        async with anyio.create_task_group() as tasks:
            yield tasks

    async def body(tasks):
        tasks.start_soon(crash)
        await anyio.sleep_forever()

    with _trio.TestRunner() as runner:
        steps = iter(runner.run_asyncgen_fixture(fixture, {}))
        tasks = next(steps)
        with pytest.raises(BaseException, match="ancelled"):
            runner.run_test(body, {"tasks": tasks})
        with pytest.RaisesGroup(ValueError):
            next(steps)
