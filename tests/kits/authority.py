"""Certificates for TLS servers on loopback."""

import ssl
import subprocess
from datetime import timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization


class Authority:
    """A CA, and a server's context with a certificate from it, which can have expired."""

    def __init__(self, folder, name, *, is_expired=False):
        def openssl(line):
            return subprocess.run(["openssl", *line.split()], cwd=folder, check=True, capture_output=True)

        new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        openssl(f"{new} -subj /CN={name} -keyout ca.key -out ca.pem")
        leaf = "-subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout leaf.key -out leaf.pem"
        openssl(f"{new} -CA ca.pem -CAkey ca.key {leaf}")
        if is_expired:
            _let_expire(folder)
        self.pem = (folder / "ca.pem").read_text()
        self.hashed_name = openssl("x509 -in ca.pem -noout -hash").stdout.decode().strip() + ".0"
        self.server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.server.load_cert_chain(folder / "leaf.pem", folder / "leaf.key")


def _let_expire(folder):
    """Before version 3.4, `openssl` cannot date a certificate back."""
    leaf = x509.load_pem_x509_certificate((folder / "leaf.pem").read_bytes())
    dates = (leaf.not_valid_before_utc - timedelta(days) for days in (9, 8))
    old = x509.CertificateBuilder(leaf.issuer, leaf.subject, leaf.public_key(), 1, *dates, [*leaf.extensions])
    key = serialization.load_pem_private_key((folder / "ca.key").read_bytes(), None)
    (folder / "leaf.pem").write_bytes(old.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
