"""QUIC v1 with raw public keys, on aioquic's sans-IO core, with every buffer bounded.

This package does no I/O: the caller passes in datagrams and the current time. It implements RFC 9000, 9001,
9002 and 7250 and is compatible with iroh. Start reading at ``limits``, ``endpoint`` and ``connection``.

``endpoint``, ``connection`` and ``admission`` manage the connections. They dial several addresses at once and
send stateless resets. To withstand floods, they limit unfinished handshakes, send Retry packets, and free
closed connections without waiting for the garbage collector.

Other modules subclass aioquic:

- ``rpk`` authenticates both sides by raw public keys.
- ``bounded`` grants flow control credit only for data that the application has read.
- ``congestion`` tolerates random loss. With ``headroom``, it leaves room for a ``signal_queue``.
- ``multipath`` and ``migration`` implement the QUIC extensions needed to reach an iroh node behind a NAT.
- ``address_discovery`` asks a relay for our public address.

``fast_receive``, ``fast_send`` and ``fast_acks`` process common packets in a fifth of aioquic's CPU time and
leave all other packets to aioquic. Tests compare these fast paths with aioquic on the same packets.
"""

from functools import cache

import aioquic

from kukuri_sidecar.left_out import left_out

TESTED_AIOQUIC = "1.12.0"

if aioquic.__version__ != TESTED_AIOQUIC:
    raise ImportError(
        f"kukuri-sidecar overrides private methods of aioquic {TESTED_AIOQUIC}, and {aioquic.__version__} is "
        f"installed. Install aioquic=={TESTED_AIOQUIC}. To move to another release: run tests/proto/quic and "
        "tests/interop with it, review what tests/guards/aioquic_reviewed.py lists, "
        "then change TESTED_AIOQUIC and "
        "the dependency in pyproject.toml."
    )

# Import aioquic with stubs for its X.509 dependencies, which raw public keys (rpk.py) do not need. This is
# safe: if aioquic tried to verify a certificate, the stubs would raise instead of accepting it.
with left_out(
    {
        "aioquic.quic.logger": {"QuicLogger": object, "QuicLoggerTrace": object},  # We write no qlog.
        "certifi": {},
        # cryptography imports SSH functions that we never use. This stub returns None for every name.
        "cryptography.hazmat.primitives.serialization.ssh": {"__getattr__": lambda _name: None},
        # aioquic's type annotations need these names to exist.
        "cryptography.x509": dict.fromkeys(("Certificate", "DNSName", "IPAddress"), object),
        "cryptography.x509.verification": {"__getattr__": lambda _name: object},
    }
):
    import aioquic.quic.connection
    import aioquic.tls

# aioquic's EPOCHS() builds the set of encryption levels in which a frame type is allowed. Memoising it lets
# all connections share these sets, which saves 7 KiB per connection.
aioquic.quic.connection.EPOCHS = cache(aioquic.quic.connection.EPOCHS)
