"""Targets that use compiled code: msgspec, cryptography below aioquic, BLAKE3 in backups."""

from __future__ import annotations

import tarfile
from contextlib import suppress
from pathlib import PurePath
from typing import Any

from aioquic import tls
from aioquic.buffer import Buffer, BufferReadError
from aioquic.quic.packet import pull_quic_header, pull_quic_transport_parameters

from fuzz.parsers import Target, _decoder
from kukuri_sidecar.errors import BackupDamaged, BackupTooNew, InvalidParams, ParseError
from kukuri_sidecar.proto.quic.admission import CID_BYTES
from kukuri_sidecar.rooms.backup.archive import unpacked
from kukuri_sidecar.rpc.framing import Framer
from kukuri_sidecar.rpc.messages import classify, failure, id_of, parse, parse_request
from kukuri_sidecar.rpc.methods import METHODS
from kukuri_sidecar.rpc.registry import Method
from kukuri_sidecar.wire import room_files


def _rpc_line(data: bytes) -> None:
    """A host's input in two pieces: frames, JSON, kind of request, parameters of its method."""
    framer = Framer(limit=4_096)
    half = len(data) // 2
    for frame in [*framer.feed(data[:half]), *framer.feed(data[half:])]:
        if isinstance(frame, bytes) and parse_request(frame):
            assert classify(parse(frame)) in ("request", "notification")
        try:
            message = parse(frame)
        except ParseError as error:
            failure(None, error)
            continue
        for one in message if isinstance(message, list) else [message]:
            if classify(one) in ("request", "notification"):
                _params(one)
            else:
                id_of(one)


def _params(request: Any) -> None:  # JSON that was classified
    method = METHODS.get(request["method"])
    if isinstance(method, Method):
        with suppress(InvalidParams):
            method.decode(request.get("params") or {})


def _quic_header(data: bytes) -> None:
    """The header of a datagram."""
    with suppress(ValueError):
        header = pull_quic_header(Buffer(data=data), host_cid_length=CID_BYTES)
        assert header.packet_length <= len(data)


def _transport_parameters(data: bytes) -> None:
    with suppress(ValueError):
        pull_quic_transport_parameters(Buffer(data=data))


TLS = {
    1: tls.pull_client_hello,
    2: tls.pull_server_hello,
    4: tls.pull_new_session_ticket,
    8: tls.pull_encrypted_extensions,
    11: tls.pull_certificate,
    13: tls.pull_certificate_request,
    15: tls.pull_certificate_verify,
    20: tls.pull_finished,
}


def _tls_message(data: bytes) -> None:
    """A TLS message from CRYPTO frames; aioquic asserts that a message was read to its end."""
    size = 4 + int.from_bytes(data[1:4], "big")
    if len(data) >= size and data[0] in TLS:
        buffer = Buffer(data=data[:size])
        with suppress(tls.Alert, BufferReadError):
            TLS[data[0]](buffer)
            assert buffer.eof()


def _backup(data: bytes) -> None:
    """The archive of a backup. Its headers get fitting checksums, as a forger's would have."""
    archive = bytearray(data)
    for at in range(0, len(data) - 511, 512):
        if data[at + 257 : at + 262] == b"ustar":
            archive[at + 148 : at + 156] = b"%06o\0 " % tarfile.calc_chksums(data[at : at + 512])[0]
    with suppress(BackupDamaged, BackupTooNew):
        for member in unpacked(iter([bytes(archive)]))[1]:
            assert not PurePath(member.name).anchor
            assert ".." not in PurePath(member.name).parts
            assert "\0" not in member.name
            assert sum(map(len, member.chunks)) == member.size


COMPILED: dict[str, Target] = {
    "backup": _backup,
    "room_files_frame": _decoder(room_files.decode_frame),
    "room_files_question": _decoder(room_files.decode_question),
    "room_files_tickets": _decoder(room_files.tickets_in),
    "rpc_line": _rpc_line,
    "quic_header": _quic_header,
    "transport_parameters": _transport_parameters,
    "tls_message": _tls_message,
}
