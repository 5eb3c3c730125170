"""Computes each signature, check and key once, as the devices of a simulation all need the same ones."""

from functools import lru_cache

import nacl.bindings

from kukuri_sidecar.wire import keys

# Their results depend on nothing but their arguments.
PURE = (
    *("crypto_sign", "crypto_sign_open", "crypto_sign_seed_keypair", "crypto_pwhash_alg"),
    *("crypto_box", "crypto_box_beforenm", "crypto_scalarmult_base"),
)
MAX_KEPT_BYTES = 4_096  # Larger messages would fill the memory.


def _remembering(function):
    remembered = lru_cache(2_048)(function)

    def call(first, *rest):
        is_large = isinstance(first, bytes) and len(first) > MAX_KEPT_BYTES
        return (function if is_large else remembered)(first, *rest)

    return call


_SHARED = {name: _remembering(getattr(nacl.bindings, name)) for name in PURE}


def share_results(patch):
    """``patch`` is ``setattr``, or that of a MonkeyPatch."""
    for name, function in _SHARED.items():
        patch(keys, name, function)
