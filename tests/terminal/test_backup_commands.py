"""`backup` and `restore` on a terminal, beside a running keeper."""

import json

import pytest

from e2e import groups
from kits.terminal_kit import terminal
from peers.serve import serving
from peers.sidecar import LOOPBACK, node


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.mark.anyio
@pytest.mark.long
async def test_a_served_keeper_is_backed_up_with_a_typed_password_and_serves_again(tmp_path):
    old, new, backup, ben_folder = (str(tmp_path / name) for name in ("old", "new", "backup", "ben"))
    (config := tmp_path / "config.json").write_text(json.dumps(LOOPBACK))
    options = (f"--invitations={tmp_path / 'invitations'}", f"--config={config}")
    async with node() as ada:
        topic = await groups.create(ada)
        (tmp_path / "invitations").write_text(await groups.invite(ada, topic, role="keeper"))
        async with serving("keeper", f"--data-dir={old}", *options) as keeper:
            async with node(data_dir=ben_folder) as ben:
                await groups.bring(ada, topic, ben)
                await ben.wait("topic.neighbor_up", endpoint_id=keeper.line["endpoint_id"])
            await groups.put(ada, topic, rose=b"red")
            assert "confirmed" not in (await ada.call("topic.leave", topic_id=topic, discard=True)).get(
                "note", ""
            )
            with terminal("backup", "--data-dir", old, "--ask-password", backup) as screen:
                for prompt in ("password: ", "once more: "):
                    screen.until(prompt)
                    screen.type("tulips\n")
                assert screen.end() == 0, screen.seen
    assert "backing up" in screen.seen
    assert "tulips" not in screen.seen

    with terminal("restore", backup, "--data-dir", new) as screen:
        screen.until("password: ")
        screen.type("tulips\n")
        screen.until("restoring")
        assert screen.end() == 0, screen.seen
    async with serving("keeper", f"--data-dir={new}", *options) as keeper, node(data_dir=ben_folder) as ben:
        address = f"{keeper.line['endpoint_id']}@{keeper.line['addresses'][0]}"
        await ben.call("topic.join", topic_id=topic, bootstrap=[address])
        await groups.shows(ben, topic, rose=b"red")
