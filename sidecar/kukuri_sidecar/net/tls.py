"""Client side of TLS, with the handshake in a worker thread.

On Windows and macOS the system verifies the certificate during the handshake, and may take seconds to fetch
intermediate certificates.
"""

from __future__ import annotations

import ssl

from anyio import to_thread
from anyio.abc import ByteStream
from anyio.streams.tls import TLSStream


async def start_tls(stream: ByteStream, context: ssl.SSLContext, host: str) -> TLSStream:
    """Shake hands with ``host``. Raises ssl.SSLError and the errors of ``stream``."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    name = host.removesuffix(".")  # A certificate names the host without a final dot.
    tls = await to_thread.run_sync(context.wrap_bio, incoming, outgoing, False, name, abandon_on_cancel=True)

    def advance() -> bool:
        try:
            tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    while True:
        is_done = await to_thread.run_sync(advance, abandon_on_cancel=True)
        if outgoing.pending:
            await stream.send(outgoing.read())
        if is_done:
            return TLSStream(stream, False, tls, incoming, outgoing)
        incoming.write(await stream.receive())
