"""Single-shot HPKE (RFC 9180) in base mode, compatible with the Rust crate ``ed25519-dalek-hpke``.

An encrypted message consists of:

     8 bytes  length of the next field, little-endian
    32 bytes  ephemeral X25519 public key
     n bytes  ciphertext
    16 bytes  AEAD tag

The suite is DHKEM(X25519, HKDF-SHA256), HKDF-SHA256, ChaCha20Poly1305. The receiver's X25519 private key is
SHA-512(Ed25519 seed)[:32], clamped. HPKE's ``info`` and ``aad`` inputs are constants from the crate.

We rely on the ``cryptography`` package to reject all-zero shared secrets, as RFC 9180 section 7.1.4 demands.
We implement HKDF ourselves, because it takes only four lines.

Sources: RFC 9180 sections 4.1, 5.1 and 7; ed25519-dalek-hpke 0.0.5 src/lib.rs.
"""

from __future__ import annotations

import hashlib
import hmac

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from kukuri_sidecar.errors import DecodeError

KEY_BYTES = 32
OVERHEAD_BYTES = 56  # encryption adds an 8-byte length prefix, a 32-byte ephemeral key and a 16-byte AEAD tag

# Identifies the key encapsulation mechanism, DHKEM(X25519, HKDF-SHA256) (RFC 9180 section 4.1).
_KEM_SUITE = b"KEM\x00\x20"
# RFC 9180's suite_id for DHKEM(X25519, HKDF-SHA256) with HKDF-SHA256 and ChaCha20Poly1305.
_HPKE_SUITE = b"HPKE\x00\x20\x00\x01\x00\x03"
_VERSION = b"HPKE-v1"
_BASE_MODE = b"\x00"
_NONCE_BYTES = 12
_LENGTH = KEY_BYTES.to_bytes(8, "little")
_HEADER_BYTES = len(_LENGTH) + KEY_BYTES
# These look like placeholders, but must match the strings in the Rust crate ed25519-dalek-hpke.
_INFO = b"arbitrary_info_bytes"
_ASSOCIATED_DATA = b"arbitrary_seal_bytes"


def seal(receiver_seed: bytes, plaintext: bytes, ephemeral: bytes) -> bytes:
    """Encrypt ``plaintext`` to the X25519 key pair derived from ``receiver_seed``.

    The sender knows this private seed because all members of a topic share one key pair.

    ``ephemeral`` must be 32 fresh random bytes. If they are ever reused, the plaintext can be recovered.
    """
    receiver = _x25519(receiver_seed).public_key()
    sender = X25519PrivateKey.from_private_bytes(ephemeral)
    enc = sender.public_key().public_bytes_raw()
    key, nonce = _schedule(sender.exchange(receiver), enc, receiver.public_bytes_raw())
    return _LENGTH + enc + ChaCha20Poly1305(key).encrypt(nonce, plaintext, _ASSOCIATED_DATA)


def open_sealed(seed: bytes, data: bytes) -> bytes:
    """Decrypt with the 32-byte Ed25519 ``seed``. Raises DecodeError("hpke") for a wrong key or bad data."""
    if len(data) < OVERHEAD_BYTES:
        raise DecodeError("hpke", len(data), f"{OVERHEAD_BYTES} bytes expected")
    if not data.startswith(_LENGTH):
        raise DecodeError("hpke", 0, f"the ephemeral key has {KEY_BYTES} bytes")
    enc, ciphertext = data[len(_LENGTH) : _HEADER_BYTES], data[_HEADER_BYTES:]
    secret = _x25519(seed)
    try:
        shared = secret.exchange(X25519PublicKey.from_public_bytes(enc))
    except ValueError:
        raise DecodeError("hpke", len(_LENGTH), "ephemeral key of low order") from None
    key, nonce = _schedule(shared, enc, secret.public_key().public_bytes_raw())
    try:
        return ChaCha20Poly1305(key).decrypt(nonce, ciphertext, _ASSOCIATED_DATA)
    except InvalidTag:
        raise DecodeError("hpke", _HEADER_BYTES, "not encrypted for this key") from None


def _x25519(seed: bytes) -> X25519PrivateKey:
    return X25519PrivateKey.from_private_bytes(hashlib.sha512(seed).digest()[:KEY_BYTES])


def _schedule(exchanged: bytes, enc: bytes, receiver: bytes) -> tuple[bytes, bytes]:
    """Return the AEAD's key and the nonce of message 0 (RFC 9180 sections 4.1 and 5.1, base mode)."""
    eae_prk = _extract(_KEM_SUITE, b"", b"eae_prk", exchanged)
    shared = _expand(_KEM_SUITE, eae_prk, b"shared_secret", enc + receiver, KEY_BYTES)
    psk_id_hash = _extract(_HPKE_SUITE, b"", b"psk_id_hash", b"")
    info_hash = _extract(_HPKE_SUITE, b"", b"info_hash", _INFO)
    context = _BASE_MODE + psk_id_hash + info_hash
    secret = _extract(_HPKE_SUITE, shared, b"secret", b"")
    return (
        _expand(_HPKE_SUITE, secret, b"key", context, KEY_BYTES),
        _expand(_HPKE_SUITE, secret, b"base_nonce", context, _NONCE_BYTES),
    )


def _extract(suite: bytes, salt: bytes, label: bytes, key: bytes) -> bytes:
    return hmac.digest(salt or bytes(32), _VERSION + suite + label + key, "sha256")


def _expand(suite: bytes, key: bytes, label: bytes, info: bytes, size: int) -> bytes:
    """Compute RFC 9180's LabeledExpand. One HKDF block suffices, because ``size`` never exceeds 32."""
    return hmac.digest(key, size.to_bytes(2, "big") + _VERSION + suite + label + info + b"\x01", "sha256")[
        :size
    ]
