"""Let the release with rooms write a profile with remembered topics, their histories, and files.

    PYTHONPATH=sidecar:tests python -m compat.write_rooms_profile tests/compat/profile-1-rooms

That command made the committed folder with commit e5cf3de5 on Linux. No byte was edited, and its keys protect
nothing. Keep it as it is: a new format gets a new folder.
"""

import sys
from base64 import b64encode
from pathlib import Path

import anyio

from peers import released
from peers.sidecar import Json

YEAR: Json = {"hours": 8_760, "max_messages": 5_000}
ME: Json = {"name": "Ada"}
TOPICS: dict[str, Json] = {  # the params of `topic.join`, by what the profile has of the topic
    "public": {"topic": "garden", "mode": "signed", "remember": True, "presence": {"state": ME}},
    "private": {"topic": "staff", "password": "correct horse", "remember": True, "presence": {"state": ME}},
    "history only": {"key_hex": bytes(range(32)).hex()},
}
KEPT: Json = {"key_hex": bytes(range(32, 64)).hex()}  # The profile is a keeper of this topic.
SAID = [b"first message", b"second message", b"third message"]
FILES = {"public": b"a file for everybody", "private": b"a file for the staff alone"}


async def write(folder: Path) -> None:
    async with (
        released.node(commit=released.THIRD) as friend,
        released.node(commit=released.THIRD, data_dir=str(folder)) as host,
    ):
        for name, params in TOPICS.items():
            topic = (await host.call("topic.join", **params, history=YEAR))["topic_id"]
            for payload in SAID:
                await host.publish(topic, payload, if_isolated="queue")
            if name in FILES:
                await host.call("blob.add", data_b64=b64encode(FILES[name]).decode(), topic_id=topic)

        topic = (await friend.call("topic.join", **KEPT, history=YEAR))["topic_id"]
        invitation = (await friend.call("topic.invite", topic_id=topic, role="keeper"))["invitation"]
        await host.call("topic.join", invitation=invitation, remember=True)
        await friend.wait("topic.neighbor_up", topic_id=topic)
        for payload in SAID:
            sent = await friend.publish(topic, payload, confirm=True)
            await friend.wait("topic.published", message_id=sent["message_id"], state="acked")
        assert (await host.call("shutdown", deadline_ms=5_000))["graceful"]
    (folder / "lock").unlink()


if __name__ == "__main__":
    anyio.run(write, Path(sys.argv[1]).absolute())
