"""The keys of a private topic, its sealed payloads and its proof of membership (docs/wire/private.md)."""

from __future__ import annotations

import hashlib
import hmac
from functools import lru_cache

from kukuri_sidecar.errors import DecodeError, LocalProtocolError
from kukuri_sidecar.wire.envelope import FLAG_SEALED, Envelope
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SIGNATURE_BYTES, SecretKey, decrypt, encrypt, stretch, verify
from kukuri_sidecar.wire.topic_names import nfc

KEY_BYTES = 32
NONCE_BYTES = 24
SEALED_BYTES = SIGNATURE_BYTES + NONCE_BYTES + 16  # Certificate, nonce and tag add this to a payload.
PROOF_PREFIX = b"\x01\x03\x00\xe1SP"  # An empty IHave, which other programs ignore, and our magic.
ROLE_PREFIX = b"\x01\x03\x00\xe1SR"
CACHED_CERTIFICATES = 1_024
_CONTEXT = b"kukuri-sidecar/private/1/"


def key_of_password(password: str, named: TopicId) -> bytes:
    """Return the key of the topic whose name has the id ``named``. This is slow: call it in a thread."""
    salt = hashlib.sha256(_CONTEXT + b"salt" + named).digest()[:16]
    return stretch(nfc(password).encode(), salt)


class TopicKeys:
    """What a member or a keeper knows of a private topic. ``repr`` shows no secret."""

    is_group = False

    def __init__(self, secret: bytes) -> None:
        """``secret`` is the topic's key, or a keeper's ``keeper_secret``. Raises DecodeError otherwise."""
        self.secret = secret
        self.is_keeper = len(secret) == 2 * KEY_BYTES
        if self.is_keeper:
            self.topic_id, self._access = TopicId(secret[:KEY_BYTES]), secret[KEY_BYTES:]
        elif len(secret) == KEY_BYTES:
            self._write, self._read = SecretKey(_derive(secret, b"write")), _derive(secret, b"read")
            self.topic_id, self._access = TopicId(self._write.endpoint_id), _derive(secret, b"access")
            self._state, self._tags = _derive(secret, b"state"), _derive(secret, b"tags")
        else:
            raise DecodeError("key", len(secret), f"{KEY_BYTES} bytes expected")
        self.keeper_secret = self.topic_id + self._access
        self.rendezvous_secret = _derive(self._access, b"rendezvous")
        self._certificates: dict[EndpointId, bytes] = {}

    def seal(self, author: EndpointId, payload: bytes, nonce: bytes) -> bytes:
        """Return the payload of ``author``'s envelope. Never use a ``nonce`` twice."""
        if self.is_keeper:
            raise LocalProtocolError("a keeper cannot write")
        return self._certificate(author) + nonce + encrypt(self._read, nonce, payload, self.topic_id + author)

    def role(self, own_id: EndpointId) -> bytes:
        """Return the frame that shows whether we are a member or a keeper."""
        return ROLE_PREFIX if self.is_keeper else ROLE_PREFIX + self._certificate(own_id)

    def is_members_role(self, body: bytes, sender: EndpointId) -> bool:
        """Return whether a ``role`` frame proves that its sender has the topic's key."""
        certificate = body[len(ROLE_PREFIX) :][:SIGNATURE_BYTES]
        return len(certificate) == SIGNATURE_BYTES and _is_certified(self.topic_id, sender, certificate)

    def _certificate(self, author: EndpointId) -> bytes:
        if author not in self._certificates:
            self._certificates = {author: self._write.sign(_CONTEXT + b"author" + author)}
        return self._certificates[author]

    def open(self, envelope: Envelope) -> bytes | None:
        """Return the plaintext; None for a keeper, and if the author has not used the topic's key."""
        sealed = envelope.payload
        if self.is_keeper or len(sealed) < SEALED_BYTES:
            return None
        nonce, text = sealed[SIGNATURE_BYTES:][:NONCE_BYTES], sealed[SIGNATURE_BYTES + NONCE_BYTES :]
        return decrypt(self._read, nonce, text, self.topic_id + envelope.author)

    def tag(self, name: bytes) -> bytes:
        """Return a hash of ``name`` that only members can compute."""
        return hmac.digest(self._tags, name, "sha256")

    def hide(self, author: EndpointId, plain: bytes, nonce: bytes) -> bytes:
        """Encrypt what ``author`` puts into the shared state. Never use a ``nonce`` twice."""
        return nonce + encrypt(self._state, nonce, plain, self.topic_id + author)

    def reveal(self, author: EndpointId, hidden: bytes) -> bytes | None:
        """Reverse ``hide``; None for a keeper, and if the author has not used the topic's key."""
        if self.is_keeper or len(hidden) < SEALED_BYTES - SIGNATURE_BYTES:
            return None
        return decrypt(self._state, hidden[:NONCE_BYTES], hidden[NONCE_BYTES:], self.topic_id + author)

    def proof(self, binding: bytes, prover: EndpointId, *, is_answer: bool) -> bytes:
        """Return the frame with which ``prover`` shows its membership on the connection of ``binding``."""
        head = PROOF_PREFIX + bytes([is_answer])
        return head + _derive(self._access, b"proof" + head[-1:] + self.topic_id + prover + binding)

    def is_proof(self, body: bytes, binding: bytes, prover: EndpointId) -> bool:
        """Return whether a frame is a valid ``proof``, whether it asks or answers."""
        return hmac.compare_digest(body, self.proof(binding, prover, is_answer=is_answer(body)))

    def blob_proof(self, blob_hash: bytes, binding: bytes, prover: EndpointId) -> bytes | None:
        """Return what shows that ``prover`` may have a blob on this connection; a keeper has no proof."""
        return None if self.is_keeper else _derive(self.secret, b"blob" + blob_hash + prover + binding)

    def member_proof(self, prover: EndpointId, receiver: EndpointId) -> bytes:
        """Return what shows ``receiver`` that ``prover`` has the topic's key, which no keeper can show."""
        return _derive(self.secret, b"member" + prover + receiver)

    def __repr__(self) -> str:
        return f"TopicKeys(of {self.topic_id.short()})"


def is_answer(proof: bytes) -> bool:
    """Return whether a proof answers another one, and so asks for none."""
    return proof.startswith(PROOF_PREFIX + b"\x01")


def is_by_member(envelope: Envelope, topic_id: TopicId) -> bool:
    """Return whether an envelope is sealed and its author may write in the private topic. Needs no key."""
    is_sealed = envelope.flags & FLAG_SEALED and len(envelope.payload) >= SEALED_BYTES
    return bool(is_sealed) and _is_certified(topic_id, envelope.author, envelope.payload[:SIGNATURE_BYTES])


@lru_cache(maxsize=CACHED_CERTIFICATES)
def _is_certified(topic_id: TopicId, author: EndpointId, certificate: bytes) -> bool:
    return verify(EndpointId(topic_id), _CONTEXT + b"author" + author, certificate)


def _derive(key: bytes, label: bytes) -> bytes:
    return hmac.digest(key, _CONTEXT + label, "sha256")
