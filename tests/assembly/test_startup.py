"""A start while the previous sidecar is still ending."""

from contextlib import closing

import pytest

from kukuri_sidecar.assembly import startup
from kukuri_sidecar.errors import ProfileInUse
from kukuri_sidecar.node.storage.profile import Profile


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_profile_that_is_released_after_the_first_try_is_opened(tmp_path, monkeypatch):
    previous, open_profile, refusals = Profile.open(tmp_path), startup.open_profile, []

    def open_and_release(options):
        try:
            return open_profile(options)
        except ProfileInUse as exc:
            refusals.append(exc)
            previous.close()
            raise

    monkeypatch.setattr(startup, "open_profile", open_and_release)
    with closing(await startup.wait_for_profile(startup.NodeOptions(data_dir=tmp_path))) as profile:
        assert (profile.path, len(refusals)) == (previous.path, 1)
