"""The part of ``--selftest`` that uses a sidecar, as Python itself imports some modules only in a call."""

from __future__ import annotations

import os
from base64 import b64encode
from pathlib import Path
from tempfile import TemporaryDirectory

from kukuri_sidecar.node.config.sources import ENV_PREFIX
from kukuri_sidecar.terminal.host import Host, RpcError, SidecarGone

# Sockets on loopback do not make a firewall ask the user.
_CONFIG = {
    "net": {"bind_v4": "127.0.0.1:0", "bind_v6": None},
    "dht": {"bootstrap_nodes": []},
    "dns": {"origins": []},
    "pkarr": {"relays": []},
    "relay": {"urls": []},
    "enable_local": False,
}
_CONTENT = b"selftest"


def why_it_fails() -> str | None:
    """Store a message, a value and a file in a temporary profile, back it up, and connect on loopback."""
    for name in list(os.environ):
        if name.strip().upper().startswith(ENV_PREFIX):  # It would overrule our configuration.
            del os.environ[name]
    try:
        with TemporaryDirectory(prefix="kukuri-selftest-", ignore_cleanup_errors=True) as folder:
            host = Host()
            try:
                with host:
                    return _use(host, Path(folder).resolve()) or _connect(host)
            except (RpcError, SidecarGone) as exc:
                return "\n".join([str(exc), *host.last_log_lines()])
    except OSError as exc:
        return f"cannot run a sidecar in a temporary folder (TMPDIR chooses its place): {exc}"


def _connect(host: Host) -> str | None:
    """Only a handshake shows that the bundled OpenSSL has all that QUIC needs."""
    with Host() as other:
        other.call("initialize", api_version=1, ephemeral=True, config=_CONFIG)
        info = other.call("node.info")
        try:
            host.call("peer.connect", peer=f"{info['endpoint_id']}@{info['addresses'][0]['address']}")
        except RpcError as exc:
            return "\n".join(
                [f"no connection on loopback: {exc}", *host.last_log_lines(), *other.last_log_lines()]
            )
    return None


def _use(host: Host, folder: Path) -> str | None:
    content = b64encode(_CONTENT).decode()
    (folder / "file").write_bytes(_CONTENT)
    host.call("initialize", api_version=1, data_dir=str(folder / "profile"), config=_CONFIG)
    group = host.call("group.create", name="selftest")["topic_id"]
    host.call("topic.publish", topic_id=group, payload_b64=content, if_isolated="queue")
    host.call("state.set", topic_id=group, key="key", value_b64=content)
    file = host.call("blob.add", topic_id=group, path=str(folder / "file"), copy=True)["hash"]
    backup = host.call("profile.backup", path=str(folder / "backup"), unencrypted=True)
    found = [one["payload_b64"] for one in host.call("topic.history", topic_id=group)["messages"]]
    found.append(host.call("state.get", topic_id=group, key="key")["value_b64"])
    found.append(host.call("blob.read", hash=file)["data_b64"])
    if found != [content] * 3:
        return f"the message, the value and the file were read back as {found}"
    return f"the backup found damage: {backup['warnings']}" if backup["damaged"] else None
