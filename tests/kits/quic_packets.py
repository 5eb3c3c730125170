"""Manually built QUIC packets, as a hostile or broken peer could send them."""

from __future__ import annotations

from contextlib import suppress
from itertools import product

from aioquic._crypto import CryptoError
from aioquic.buffer import Buffer, encode_uint_var
from aioquic.quic.crypto import CryptoPair
from aioquic.quic.packet import QuicPacketType, QuicProtocolVersion, pull_quic_header
from aioquic.quic.packet_builder import QuicPacketBuilder
from aioquic.tls import Epoch

V1 = QuicProtocolVersion.VERSION_1
PING, CRYPTO = 0x01, 0x06


def initial(
    frames: bytes,
    *,
    key_cid: bytes,
    target_cid: bytes,
    source_cid: bytes,
    is_client: bool = True,
    number: int = 0,
    token: bytes = b"",
) -> bytes:
    """Return an Initial of 1200 bytes, protected with the keys that follow from ``key_cid``."""
    keys = CryptoPair()
    keys.setup_initial(cid=key_cid, is_client=is_client, version=V1)
    builder = QuicPacketBuilder(
        host_cid=source_cid,
        peer_cid=target_cid,
        peer_token=token,
        version=V1,
        is_client=is_client,
        max_datagram_size=1200,
        packet_number=number,
    )
    builder.start_packet(QuicPacketType.INITIAL, keys)
    buffer = builder.start_frame(frames[0], capacity=len(frames))
    buffer.push_bytes(frames[1:])
    buffer.push_bytes(bytes(builder.remaining_buffer_space))
    (datagram,), _ = builder.flush()
    return datagram


def client_initial(frames: bytes, *, cid: bytes = b"choice01", token: bytes = b"", number: int = 0) -> bytes:
    """Return a client's first packet."""
    return initial(frames, key_cid=cid, target_cid=cid, source_cid=b"client01", token=token, number=number)


def crypto(offset: int, data: bytes) -> bytes:
    """Return a CRYPTO frame."""
    return bytes([CRYPTO]) + encode_uint_var(offset) + encode_uint_var(len(data)) + data


def cids(long_header: bytes) -> tuple[bytes, bytes]:
    """Return destination and source connection id of a long-header packet."""
    at = 6 + long_header[5]
    return long_header[6:at], long_header[at + 1 : at + 1 + long_header[at]]


def client_hello(datagram: bytes) -> bytes:
    """Return the TLS message in a client's first Initial."""
    buffer = Buffer(data=datagram)
    header = pull_quic_header(buffer)
    keys = CryptoPair()
    keys.setup_initial(cid=header.destination_cid, is_client=False, version=V1)
    frames = Buffer(data=keys.decrypt_packet(datagram[: header.packet_length], buffer.tell(), 0)[1])
    assert (frames.pull_uint_var(), frames.pull_uint_var()) == (CRYPTO, 0)
    return frames.pull_bytes(frames.pull_uint_var())


def sealed(connection, payload: bytes) -> bytes:
    """Return a 1-RTT packet of ``connection`` with any payload, correctly encrypted."""
    quic = connection._quic
    builder = QuicPacketBuilder(
        host_cid=quic.host_cid,
        peer_cid=quic._peer_cid.cid,
        version=V1,
        is_client=quic._is_client,
        max_datagram_size=1_400,
        packet_number=quic._packet_number,
    )
    quic._space.largest_sent_packet = quic._packet_number
    quic._packet_number += 1
    builder.start_packet(QuicPacketType.ONE_RTT, quic._cryptos[Epoch.ONE_RTT])
    payload = payload[:1_300].ljust(3, b"\0")
    buffer = builder.start_frame(payload[0] & 0x3F)
    buffer.clear()
    buffer.push_bytes(payload)
    (datagram,), _ = builder.flush()
    return datagram


def agreed_key_exchange(datagrams: list[bytes]) -> str:
    """Return the group of the ServerHello among all datagrams of a handshake, as an onlooker reads it."""
    shares = {
        "X25519MLKEM768": bytes.fromhex("0033046411ec0460"),
        "X25519": bytes.fromhex("00330024001d0020"),
    }
    initials = [one for one in datagrams if one[0] & 0xB0 == 0x80]
    found = set()
    for cid, datagram in product({cids(one)[0] for one in initials}, initials):
        buffer, keys = Buffer(data=datagram), CryptoPair()
        header = pull_quic_header(buffer)
        keys.setup_initial(cid=cid, is_client=True, version=V1)
        with suppress(CryptoError):
            plain = keys.decrypt_packet(datagram[: header.packet_length], buffer.tell(), 0)[1]
            found |= {name for name, start in shares.items() if start in plain}
    (group,) = found
    return group
