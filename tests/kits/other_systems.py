"""Lines for a `sitecustomize.py`, which make this machine's libraries act as those of another."""

# As with OpenSSL 3.0 to 3.4, where making a key then raises UnsupportedAlgorithm.
WITHOUT_MLKEM = """\
from cryptography.hazmat.backends.openssl.backend import Backend
Backend.mlkem_supported = lambda self: False
"""

# As in Node's slim images.
WITHOUT_CERTIFICATES = """\
from kukuri_sidecar.net import trust
trust.BUNDLES, trust.SYSTEM_FOLDER = (), "/absent"
"""
