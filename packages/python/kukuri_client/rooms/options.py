"""Turns the options of ``Kukuri.open`` and ``join`` into params."""

from __future__ import annotations

import os
import re
import secrets
import unicodedata
from collections.abc import Mapping, Sequence
from copy import deepcopy
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Protocol, TypedDict

from kukuri_client.names import tidy_name
from kukuri_client.option_types import require_types
from kukuri_client.rooms.checks import Schema, require_schema
from kukuri_client.rooms.json_faults import require_json
from kukuri_client.rooms.queries import require_well_formed
from kukuri_client.session import Json

if TYPE_CHECKING:
    from kukuri_client.schema import HistoryParams, TopicJoinParams

KEY_BYTES = 32
MIN_PIECE_LENGTH = 20  # Ours: few words of a name are as long, and mail wraps at about 70.


class Network(Protocol):
    """A ``TestNetwork``, or whatever else has a configuration for its sidecars."""

    config: Json


class StateOptions(TypedDict, total=False):
    """The limit of a room's shared state, or of its mirror."""

    max_bytes: int


class RememberedOptions(TypedDict, total=False):
    """The keyword arguments of ``remembered``, which ``create`` and ``join`` take too."""

    history: bool | Literal["forever"] | HistoryParams
    """Keep messages for absent members. ``True`` keeps a day if public, else as ``"forever"``: 1 GiB."""
    discard: bool
    """Apply lower limits of ``history`` even if they delete stored messages. It holds for this call only."""
    state: bool | StateOptions
    """Turns on ``room.state``. ``True`` holds up to 256 MiB, ``{"max_bytes": …}`` another size."""
    mirror: bool | StateOptions
    """Fetch and serve the room's newest files: ``True`` up to 1 GiB. It needs ``history`` or ``state``."""
    free_files: bool | Literal["expired"]
    """Delete the store's copies of files that the room no longer names."""
    index: Sequence[str]
    """Top-level fields of messages for which ``where`` is fast. It is local and remembered."""
    me: Mapping[str, Any]
    """What the others see of this member, up to 256 bytes as JSON. By default the earlier value is kept."""
    schema: Schema
    """Leaves out the values of others that do not fit, and refuses our own. Pass it in every run."""
    names: bool
    """Turns on ``set_name``, ``rename`` and the ``name`` of ``people``. Pass it in every run."""
    params: TopicJoinParams
    """Further params of ``topic.join``."""


class EntryOptions(RememberedOptions, total=False):
    """The keyword arguments that ``create`` and ``join`` share."""

    peers: Sequence[str]
    """Tickets or addresses of members to dial."""


class CreateOptions(EntryOptions, total=False):
    """The keyword arguments of ``create``."""

    keeper: bool
    """``False`` does not offer the group to the ``keepers`` of the configuration."""


class JoinOptions(EntryOptions, total=False):
    """The keyword arguments of ``join``."""

    invitation_only: bool
    """``True`` refuses all but an invitation, link or recovery key. ``False`` takes any name silently."""
    greeting: str
    """For the admins, if the invitation needs approval: up to 256 bytes, which all members can read."""
    ask_anyway: bool
    """Ask for approval although another device of the account has. That can make the user two persons."""
    same_device: bool
    """Join with a restored key that the group has removed. That lets the old computer in too."""
    password: str
    """Makes the room private. A different password leads to a different room. Use six random words."""
    key: str
    """Makes the room private with 32 random bytes, as 64 hex digits."""
    check_secret: bool
    """``False`` takes a secret that is easy to guess or hard to type, as a room that exists may need."""
    access: Literal["public", "private", "keeper"]
    """Fail unless the room has it. ``"public"`` enters although a private room or a group has the name."""
    remember: bool
    """Join again at the next start, where ``remembered`` returns the room."""


def initialize_params(
    app: str,
    network: Network | None,
    data_dir: str | os.PathLike[str] | None,
    ephemeral: bool | None,
    config: Mapping[str, Any] | None,
) -> Json:
    """Return the params of ``initialize`` for every process of one node."""
    require_types(network=network, data_dir=data_dir, ephemeral=ephemeral, config=config)
    merged = _merged(network.config if network else {}, config or {})
    params: Json = {"api_version": 1, "client": {"name": app}, "config": deepcopy(merged)}
    if data_dir is not None:
        params["data_dir"] = os.fspath(Path(data_dir).absolute())
    if ephemeral or (ephemeral is None and network and data_dir is None):
        # The key stays in this process, so that a restarted sidecar is the same member.
        params.update(ephemeral=True, secret_key_hex=secrets.token_hex(KEY_BYTES))
    return params


def join_params(which: str, options: JoinOptions) -> Json:
    """Return the params of ``topic.join``. A misspelt or empty password must not join a public room."""
    given: Json = dict(options)
    if unknown := given.keys() - JoinOptions.__annotations__.keys():
        raise TypeError(f"join has no option {min(unknown)!r}: use {', '.join(JoinOptions.__annotations__)}")
    for name in ("password", "key"):
        if not given.get(name, True):
            raise ValueError(f"{name} is empty: leave it out to join a public room")
    names = {"password": "password", "key": "key_hex", "remember": "remember", "peers": "bootstrap"}
    names.update({name: name for name in ("check_secret", "access")})
    params = {names[name]: value for name, value in given.items() if name in names}
    if (greeting := options.get("greeting")) not in (None, ""):
        params.update(require_well_formed({"greeting": greeting}))
    if ask_anyway := options.get("ask_anyway"):
        params["ask_anyway"] = ask_anyway
    if same_device := options.get("same_device"):
        params["same_device"] = same_device
    is_invitation = options.get("invitation_only") or _is_invitation(which)
    params.update({"invitation": which} if is_invitation else {"topic": tidy_name(which)[0]})
    params.update(settings(options))
    is_bare_name = not (is_invitation or params.get("password") or params.get("key_hex"))
    if is_bare_name and options.get("invitation_only") is False:
        # Otherwise a stranger's group of the same name could lock the app out of its lobby.
        params["access"] = params.get("access") or "public"
    return params


def create_params(options: CreateOptions) -> Json:
    """Return the params that join a new group. Whoever passes a password must not believe that it counts."""
    names = CreateOptions.__annotations__
    if unknown := options.keys() - names.keys():
        raise TypeError(f"create has no option {min(unknown)!r}: use {', '.join(names)}")
    params: Json = {"bootstrap": options.get("peers", []), **settings(options), "access": "private"}
    if (params.get("history") or {}).get("hours") is not None:
        raise TypeError(
            "a group takes no hours in history: to let its messages expire, call room.set_expiry(hours)"
        )
    return params


def settings(options: EntryOptions) -> Json:
    """Return the params that do not name the topic."""
    params: Json = {"mode": "signed", "presence": {"state": dict(options["me"])} if "me" in options else {}}
    require_json(params["presence"].get("state"), "me")
    require_schema(options.get("schema") or {})
    history = options.get("history", False)
    if isinstance(history, str):
        if history != "forever":
            raise ValueError(f'history must be True, "forever" or a mapping of limits, not {history!r}')
        params["history"] = {"forever": True}
    elif history is not False:
        params["history"] = {} if history is True else dict(history)
    if discard := options.get("discard"):
        params["discard"] = discard
    if (state := options.get("state", False)) not in (False, None):
        if state is not True and not isinstance(state, Mapping):
            raise TypeError(f'state must be True or {{"max_bytes": …}}, not {state!r}')
        params["state"] = {} if state is True else dict(state)
    if (mirror := options.get("mirror")) is not None:
        if not isinstance(mirror, (bool, Mapping)):
            raise TypeError(f'mirror must be True, False or {{"max_bytes": …}}, not {mirror!r}')
        params["mirror"] = {} if mirror is True else {"max_bytes": 0} if mirror is False else dict(mirror)
    if (free_files := options.get("free_files")) is not None:
        params["free_files"] = free_files
    if (index := options.get("index")) is not None:
        params["index"] = index
    return {**params, **options.get("params", {})}


def is_likely_mistake(name: str, groups: Sequence[str]) -> bool:
    """Whether a name is that of one of our groups, or looks like the later lines of a wrapped invitation."""
    if _plain(name) in map(_plain, groups):
        return True
    words = re.split(r"""[\s<>"'`().,]+""", _plain(name))
    is_base32 = all(re.fullmatch("[a-z2-7]*", word) for word in words)
    return is_base32 and any(len(word) >= MIN_PIECE_LENGTH and re.search(r"\d[a-z]", word) for word in words)


def _plain(text: str) -> str:
    return unicodedata.normalize("NFKC", text).lower()


def _is_invitation(text: str) -> bool:
    """Accept a damaged invitation too, whose key must not become the name of a public room."""
    plain = _plain(text)
    if re.search("kukuri(account|secret).{50}", re.sub("[^a-z0-9]", "", plain)):
        return True  # An account's link or secret is no name either.
    return "kukuritopic" in plain or "kukuritopictq" in re.sub("[^a-z]", "", plain)


def _merged(base: Mapping[str, Any], changes: Mapping[str, Any]) -> Json:
    merged = dict(base)
    for name, value in changes.items():
        are_tables = isinstance(value, Mapping) and isinstance(base.get(name), Mapping)
        merged[name] = _merged(base[name], value) if are_tables else value
    return merged


def full_path(path: str | os.PathLike[str]) -> str:
    """Return the path for the sidecar, which has another working directory."""
    return os.path.abspath(path)
