"""What a call that may lose a last copy says on a device of ``sim.family``, together with its dry run."""

import pytest

from kukuri_sidecar.errors import LastCopy


async def refused(device, method="topic.leave", **params):
    """Return the error, with whose reasons the dry run must agree."""
    foreseen = await device.call(method, dry_run=True, **params)
    with pytest.raises(LastCopy, match="discard") as caught:
        await device.call(method, **params)
    assert foreseen["reasons"] == caught.value.details["reasons"]
    return caught.value


async def refusal(device, method="topic.leave", **params):
    return (await refused(device, method, **params)).details["reasons"]


async def succeeds(device, method="topic.leave", **params):
    for dry_run in (True, False):
        assert (await device.call(method, dry_run=dry_run, **params))["reasons"] == []
