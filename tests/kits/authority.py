"""Certificates for TLS servers on loopback."""

import ssl
import subprocess


class Authority:
    """A CA, and a server's context with a certificate from it."""

    def __init__(self, folder, name):
        def openssl(line):
            return subprocess.run(["openssl", *line.split()], cwd=folder, check=True, capture_output=True)

        new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        openssl(f"{new} -subj /CN={name} -keyout ca.key -out ca.pem")
        leaf = "-subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout leaf.key -out leaf.pem"
        openssl(f"{new} -CA ca.pem -CAkey ca.key {leaf}")
        self.pem = (folder / "ca.pem").read_text()
        self.hashed_name = openssl("x509 -in ca.pem -noout -hash").stdout.decode().strip() + ".0"
        self.server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.server.load_cert_chain(folder / "leaf.pem", folder / "leaf.key")
