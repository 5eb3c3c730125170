"""Splits input into frames, delimited by newlines or by LSP-style Content-Length headers. Does no I/O.

The first non-blank input byte selects the format for both input and output. The result does not depend on how
the input was divided into reads.

The parser skips an oversized frame and continues with the next. It keeps only 512 bytes from each end of the
skipped frame, so that the caller can look for the JSON-RPC request id.
"""

from __future__ import annotations

import re
from enum import Enum
from typing import Final, Literal, NamedTuple

MAX_FRAME_BYTES = 1 << 20  # the limit applies to the JSON body, not counting the newline or the header
# The longest answer or event that we write, with its newline. Ours: an error can quote a request four times,
# and escapes can triple that. A longer result is refused, and the queue of events holds only half as much.
MAX_OUTPUT_BYTES = 16 << 20
ALWAYS_FITS_BYTES = MAX_OUTPUT_BYTES // 3  # however much `escaped` adds
# A typical Content-Length header takes 30 bytes. A header above this limit is fatal, because we cannot tell
# where the next frame starts.
MAX_HEADER_BYTES = 4096
# This many bytes are kept from the start and from the end of an oversized frame, to find its request id.
END_BYTES = 512

Framing = Literal["ndjson", "lsp"]

_BOM: Final = b"\xef\xbb\xbf"
_BLANK: Final = b" \t\r\n"
_HEADER_END: Final = b"\r\n\r\n"
# Wrong ends and a first line that is no header count too, or their sender would wait for an answer for ever.
_ANY_HEADER_END: Final = re.compile(rb"\r\n\r\n|\n\r{0,2}\n|\n[{\[]|\A[^:\n]*\n")


class FramingFault(Enum):
    """Returned in place of a frame that could not be read. No further frame follows."""

    BROKEN = (
        "a header block names no length, so no further frame can be found: "
        "send one JSON value on each line, or a Content-Length that counts bytes, not characters"
    )
    LINE_ENDS = (
        "a header must end in \\r\\n\\r\\n, not in a bare \\n: write it in binary mode, "
        "or leave it out and send one JSON value on each line"
    )


class OversizeFrame(NamedTuple):
    """The first and the last bytes of a frame that exceeds the size limit."""

    head: bytes = b""
    tail: bytes = b""

    def extended(self, data: bytes | bytearray) -> OversizeFrame:
        """Return a copy with ``data`` appended, keeping only the first and last END_BYTES bytes."""
        head, tail = self.head + data[:END_BYTES], self.tail + data[-END_BYTES:]
        return OversizeFrame(head[:END_BYTES], tail[-END_BYTES:])


Frame = bytes | OversizeFrame | FramingFault


class Framer:
    """Splits one byte stream into frames. If ``framing`` is None, it is detected from the first input."""

    __slots__ = (
        "_body_bytes",
        "_bom_possible",
        "_broken",
        "_buffer",
        "_limit",
        "_skip_bytes",
        "_skipping",
        "_started",
        "framing",
    )

    def __init__(self, framing: Framing | None = None, limit: int = MAX_FRAME_BYTES) -> None:
        self.framing = framing
        self._limit = limit
        self._buffer = bytearray()
        self._bom_possible = True
        self._started = False
        self._broken = False
        # While an oversized frame is being discarded, this holds its first and last bytes.
        self._skipping: OversizeFrame | None = None
        self._body_bytes: int | None = None  # the Content-Length of the frame being read, once it is known
        self._skip_bytes = 0  # bytes of an oversized Content-Length frame that are still to be discarded

    @property
    def is_in_frame(self) -> bool:
        """Whether the input so far ends in the middle of a frame."""
        return bool(self._buffer) or self._body_bytes is not None

    @property
    def open_line(self) -> bytes:
        """The line whose newline has not come yet; empty with headers."""
        return bytes(self._buffer) if self.framing == "ndjson" else b""

    def feed(self, data: bytes) -> list[Frame]:
        """Add input and return the completed frames. No frame follows a ``FramingFault``."""
        if not self._started:
            self._buffer += data
            if not self._start():
                return []
            data = bytes(self._buffer)
            self._buffer.clear()
        return self._headers(data) if self.framing == "lsp" else self._lines(data)

    def wrap(self, body: bytes) -> bytes:
        """Frame the JSON ``body`` for output, with a Content-Length header or a trailing newline."""
        body = escaped(body)
        if self.framing == "lsp":
            return b"Content-Length: %d\r\n\r\n%b" % (len(body), body)
        return body + b"\n"

    def _start(self) -> bool:
        """Detect the framing, skipping any BOM and blank lines. Return False if more input is needed."""
        buffer = self._buffer
        if self._bom_possible:
            if _BOM.startswith(buffer) and len(buffer) < len(_BOM):
                return False
            self._bom_possible = False
            if buffer.startswith(_BOM):
                del buffer[: len(_BOM)]
        self._skip_blank()
        if not buffer:
            return False
        if self.framing is None:
            self.framing = "lsp" if bytes(buffer[:1]) in (b"C", b"c") else "ndjson"
        self._started = True
        return True

    def _skip_blank(self) -> None:
        buffer = self._buffer
        del buffer[: len(buffer) - len(buffer.lstrip(_BLANK))]

    def _lines(self, data: bytes) -> list[Frame]:
        """Split the input into lines. Buffered bytes are not rescanned, so long lines take linear time."""
        out: list[Frame] = []
        lines = data.split(b"\n")
        rest = lines.pop()
        for line in lines:
            if self._skipping:
                out.append(self._skipping.extended(line))
                self._skipping = None
                continue
            if self._buffer:
                line = bytes(self._buffer + line)
                self._buffer.clear()
            body = line.removesuffix(b"\r")
            if len(body) > self._limit:
                out.append(OversizeFrame().extended(line))
            elif body.strip(_BLANK):
                out.append(body)
        if self._skipping:
            self._skipping = self._skipping.extended(rest)
        elif rest:
            self._buffer += rest
            if len(self._buffer) - self._buffer.endswith(b"\r") > self._limit:
                self._skipping = OversizeFrame().extended(self._buffer)
                self._buffer.clear()
        return out

    def _headers(self, data: bytes) -> list[Frame]:
        if self._broken:
            return []
        buffer = self._buffer
        buffer += data
        out: list[Frame] = []
        while True:
            if self._skipping:
                skipped = min(self._skip_bytes, len(buffer))
                self._skipping = self._skipping.extended(buffer[:skipped])
                del buffer[:skipped]
                self._skip_bytes -= skipped
                if self._skip_bytes:
                    return out
                out.append(self._skipping)
                self._skipping = None
            elif self._body_bytes is None:
                fault = self._header()
                if fault is not None:
                    out.append(fault)
                if self._body_bytes is None and not self._skip_bytes:
                    return out
            elif len(buffer) >= self._body_bytes:
                out.append(bytes(buffer[: self._body_bytes]))
                del buffer[: self._body_bytes]
                self._body_bytes = None
            else:
                return out

    def _header(self) -> FramingFault | None:
        """Consume a header block, if it is complete, and store its Content-Length in ``_body_bytes``.

        For an oversized frame, set ``_skip_bytes`` instead. Return a fault if the header is invalid.
        """
        self._skip_blank()
        found = _ANY_HEADER_END.search(self._buffer)
        end = found.start() if found else -1
        if end < 0 and len(self._buffer) < MAX_HEADER_BYTES + len(_HEADER_END):
            return None
        length = _content_length(bytes(self._buffer[:end])) if 0 <= end <= MAX_HEADER_BYTES else None
        if length is None or not self._buffer.startswith(_HEADER_END, end):
            self._broken = True
            self._buffer.clear()
            return FramingFault.BROKEN if length is None else FramingFault.LINE_ENDS
        del self._buffer[: end + len(_HEADER_END)]
        if length > self._limit:
            self._skipping, self._skip_bytes = OversizeFrame(), length
        else:
            self._body_bytes = length
        return None


def _content_length(block: bytes) -> int | None:
    for line in block.split(b"\n"):
        name, _, value = line.partition(b":")
        if name.strip().lower() == b"content-length":
            digits = value.strip()
            return int(digits) if digits.isdigit() and len(digits) < 20 else None
    return None


def escaped(body: bytes) -> bytes:
    """Escape the three characters beyond ASCII at which many readers of lines also split."""
    if 0xC2 in body:  # A search for the first byte is much faster.
        body = body.replace(b"\xc2\x85", rb"\u0085")
    if 0xE2 in body:
        body = body.replace(b"\xe2\x80\xa8", rb"\u2028").replace(b"\xe2\x80\xa9", rb"\u2029")
    return body
