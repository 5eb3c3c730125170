"""Computes each signature, check and key once, as the members of a test all need the same ones."""

from collections.abc import Callable, Iterator
from functools import lru_cache

import pytest

from kukuri_sidecar.wire import keys

PURE = (
    *("crypto_sign", "crypto_sign_open", "crypto_sign_seed_keypair"),
    *("crypto_box", "crypto_box_beforenm", "crypto_scalarmult_base"),
)
MAX_KEPT_BYTES = 4_096  # Larger messages would fill the memory.


def remembering(function: Callable[..., object]) -> Callable[..., object]:
    remembered = lru_cache(2_048)(function)
    return lambda data, *rest: (remembered if len(data) <= MAX_KEPT_BYTES else function)(data, *rest)


@pytest.fixture(scope="module", autouse=True)
def shared_crypto() -> Iterator[None]:
    """Remember libsodium's results during a file of tests."""
    with pytest.MonkeyPatch.context() as patch:
        for name in PURE:
            patch.setattr(keys, name, remembering(getattr(keys, name)))
        yield
