"""A network for the tests of applications."""

from __future__ import annotations

import subprocess
from typing import Protocol, TypeVar

from kukuri_client import launch
from kukuri_client.errors import SidecarExit
from kukuri_client.forks import Owner, keep_from_children
from kukuri_client.option_types import require_types
from kukuri_client.session import Json, json_object

T_co = TypeVar("T_co", covariant=True)


class _Node(Protocol[T_co]):
    def set_offline(self, offline: bool) -> T_co: ...


class TestNetwork:
    """A DHT on 127.0.0.1, in which rooms meet by name without the internet. It ends with this program."""

    __test__ = False  # pytest would collect a class of this name

    def __init__(self, command: launch.Command | None = None, *, env: dict[str, str] | None = None) -> None:
        require_types(command=command, env=env)
        self._process: subprocess.Popen[bytes] = subprocess.Popen(
            [*launch.arguments(command), "serve", "dht"], **launch.options(env, None)
        )
        self._owner = Owner()
        self._owner.claim()
        keep_from_children(self._process)
        assert self._process.stdout is not None
        addresses = json_object(self._process.stdout.readline()).get("addresses")
        if not addresses:
            self.close()
            raise SidecarExit(self._process.returncode)
        self.config: Json = {
            "test_network": True,
            "enable_dns": False,
            "enable_local": False,
            "enable_pkarr": False,
            "dht": {"bootstrap_nodes": addresses},
            "net": {"bind_v4": "127.0.0.1:0", "bind_v6": None},
            "relay": {"mode": "disabled"},
        }

    def __enter__(self) -> TestNetwork:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def offline(self, node: _Node[T_co]) -> T_co:
        """Take a node off the network. Await the result for a node of ``kukuri_client.aio``."""
        return node.set_offline(True)

    def online(self, node: _Node[T_co]) -> T_co:
        """Bring a node back."""
        return node.set_offline(False)

    def close(self) -> None:
        """Stop the DHT, which ends with its stdin."""
        if self._process.returncode is None and not self._owner.is_elsewhere:
            self._process.communicate()
