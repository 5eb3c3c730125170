"""QUIC v1 with raw public keys, on aioquic's sans-IO core, with every buffer bounded.

Works on datagrams and time; knows no sockets and no gossip. Implements RFC 9000, 9001, 9002 and 7250,
compatible with iroh's endpoints. Read in this order: ``limits``, ``endpoint``, ``connection``, ``bounded``,
``rpk``; then ``fast_receive`` and ``fast_send``, which handle frequent packets in fewer steps than aioquic.

It extends aioquic by subclassing: ``rpk`` authenticates both sides by raw public keys, ``bounded`` ties flow
control to what the application has read (stock aioquic grants credit for data that nobody has
read), ``congestion`` tolerates random loss, ``endpoint``, ``connection`` and ``admission`` keep one table
of connections with limits on half-open ones, Retry, stateless resets, and dials that try several addresses at
once. Closed connections are freed explicitly, because garbage collection is too slow during a flood.
``fast_receive``, ``fast_send`` and ``fast_acks`` handle runs of the frequent packets at a fifth of the cost
and pass everything else to aioquic before any state has changed; tests feed both the same packets.
``multipath`` and ``migration`` speak enough of iroh's extensions to reach a plain iroh node behind a NAT.
"""

from functools import cache

import aioquic

from kukuri_sidecar.left_out import left_out

TESTED_AIOQUIC = "1.9.3"

if aioquic.__version__ != TESTED_AIOQUIC:
    raise ImportError(
        f"kukuri-sidecar overrides private methods of aioquic {TESTED_AIOQUIC}, and {aioquic.__version__} is "
        f"installed. Install aioquic=={TESTED_AIOQUIC}. To move to another release: run tests/proto/quic and "
        "tests/interop with it, review what proto/quic/library.py lists, then change TESTED_AIOQUIC and the "
        "dependency in pyproject.toml."
    )

# aioquic checks X.509 certificates with these modules, but a raw public key has no certificate (rpk.py). A
# call would raise an error; it could never accept an unchecked certificate.
with left_out(
    {
        "OpenSSL": {"crypto": None},
        "certifi": {},
        "cryptography.x509": {"Certificate": object},  # aioquic's type annotations need this name to exist.
        "service_identity": {},
    }
):
    import aioquic.quic.connection
    import aioquic.tls

# Caching shares the sets of epochs allowed per frame type, which saves 7 KiB per connection.
aioquic.quic.connection.EPOCHS = cache(aioquic.quic.connection.EPOCHS)
