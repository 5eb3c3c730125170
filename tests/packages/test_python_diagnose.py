"""A room's diagnosis, fingerprint and warning in both Python clients."""

import anyio
import pytest
from kukuri_client import Kukuri, TestNetwork, aio

from e2e.hosts import until
from kits.room_secrets import PASSWORD
from packages.test_python_rooms import ENV
from peers.sidecar import command


@pytest.mark.long
def test_both_clients_name_a_forgotten_setting(caplog):
    def warned():
        return sorted(one.partition(" has")[0] for one in caplog.messages if "without `state`" in one)

    async def are_both_warned():
        return len(warned()) >= 2

    async def ben(hers):
        async with aio.Kukuri.open("diagnose-test", **options) as node:
            his = await node.join("list", password=PASSWORD)
            assert (his.fingerprint, len(his.fingerprint)) == (hers.fingerprint, 9)
            await until(are_both_warned, "warnings")
            assert (await his.diagnose(timeout_s=0)).findings[0].code == "state_off"
            found = (await anyio.to_thread.run_sync(hers.diagnose)).findings[0]
            assert (found.code, found.peers) == ("state_off", [node.id])

    with TestNetwork(command(), env=ENV) as network:
        options = {"network": network, "command": command(), "env": ENV}
        with Kukuri.open("diagnose-test", **options) as ada:
            anyio.run(ben, ada.join("list", password=PASSWORD, state=True))
    assert warned() == ["room 'list': Another member", "room 'list': This device"]
