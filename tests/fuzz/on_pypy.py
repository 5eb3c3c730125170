"""Run parsers on PyPy, which lacks our compiled libraries. Most parsers import one but never call it.

Therefore an import returns a stand-in, and the first call of one restarts the same run on CPython.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import NoReturn

LIBRARIES = ("blake3", "cryptography", "msgspec", "nacl")
CPYTHON = "FUZZ_CPYTHON"  # the environment variable with the path of CPython


class StandIn(ModuleType):
    """Replaces a compiled module, or any object in it."""

    __path__: Sequence[str] = ()  # marks a package, so that submodules can be imported

    def __getattr__(self, name: str) -> StandIn:
        return StandIn(f"{self.__name__}.{name}")

    def __call__(self, *_: object, **__: object) -> NoReturn:
        """Restart on CPython instead of returning a wrong result."""
        print(f"{self.__name__} needs CPython", file=sys.stderr, flush=True)
        python = os.environ[CPYTHON]
        os.execv(python, [python, "-m", "fuzz.blind", *sys.argv[1:]])  # noqa: S606  # nobody can catch this


class _Finder(MetaPathFinder, Loader):
    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        return ModuleSpec(name, self, is_package=True) if name.partition(".")[0] in LIBRARIES else None

    def create_module(self, spec: ModuleSpec) -> StandIn:
        return StandIn(spec.name)

    def exec_module(self, _: ModuleType) -> None: ...


def prepare() -> None:
    """Return stand-ins for the compiled libraries from now on."""
    sys.meta_path.insert(0, _Finder())
    import msgspec

    class Struct:
        """Modules declare structs when they are imported, but only msgspec can make one."""

        def __init_subclass__(cls, **_: object) -> None: ...

        __new__ = StandIn("msgspec.Struct")

    vars(msgspec).update(Struct=Struct, Meta=lambda **_: None)
