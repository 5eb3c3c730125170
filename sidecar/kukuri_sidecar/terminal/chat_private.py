"""Private topics in ``chat`` whose keys the profile remembers."""

from __future__ import annotations

from kukuri_sidecar.terminal.chat_group import private_named
from kukuri_sidecar.terminal.chat_people import SHORT
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.host import Host, Json

NEW = "this profile had no key to a private topic of this name, so it is new"


def reopening(host: Host, params: Json) -> Json:
    """Return the params that open the profile's topic of this name, or else ``params``, which make one.

    Raises UnusableInput if several have the name.
    """
    found = private_named(host, params["topic"], is_group=False)
    if len(found) > 1:
        ids = ", ".join(one["topic_id"][:SHORT] for one in found)
        raise UnusableInput(
            f"several private topics have this name; give one of these ids in its place: {ids}"
        )
    if not found:
        return params
    options = {name: value for name, value in params.items() if name not in ("topic", "key_hex")}
    return {"topic_id": found[0]["topic_id"], "access": "private", **options}
