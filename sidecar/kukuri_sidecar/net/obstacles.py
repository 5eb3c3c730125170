"""What keeps a connection from a web server although the server may be well, and what the user can do."""

from __future__ import annotations

from enum import StrEnum


class Obstacle(StrEnum):
    """Each value begins the ``reason`` of a RelayUnavailable."""

    PROXY_UNUSABLE = "the proxy cannot be used"
    PROXY_DEAD = "the proxy does not answer"
    PROXY_LOGIN = "the proxy refuses our login"
    PROXY_FORBIDS = "the proxy refuses the connection"
    CERTIFICATE = "the certificate is not trusted"
    CERTIFICATE_DATE = "the certificate is not valid at this time"
    NO_CERTIFICATES = "this system has no trusted certificates"
    RELAY_VERSION_DIFFERS = "the relay speaks no version of its protocol that we do"
    RELAY_URL_UNLISTED = "the relay does not list this URL as its own"


OWN_AUTHORITY = (
    "If your organisation has a certificate authority of its own, add it to the trust store of the system. "
    "On Linux, `SSL_CERT_FILE` and `SSL_CERT_DIR` replace that store, so they must also hold the public "
    "roots."
)
CONNECTION_REFUSED = "the connection was refused"  # The system's own words depend on its language.
REMEDIES = {
    Obstacle.PROXY_UNUSABLE: "Name an http, https or socks5 proxy in that setting or in `net.proxy_url`; "
    "PAC files are not supported.",
    Obstacle.PROXY_DEAD: "Check `net.proxy_url`, the variables `https_proxy`, `http_proxy`, `all_proxy`, "
    "and on Windows and macOS the proxy settings of the system.",
    Obstacle.PROXY_LOGIN: "Put user name and password into its URL, in `net.proxy_url` or the variable, "
    "as in `http://user:password@proxy:3128`.",
    Obstacle.PROXY_FORBIDS: "Ask its administrator to allow CONNECT to the server, or name another server.",
    Obstacle.CERTIFICATE: f"Check the URL. {OWN_AUTHORITY}",
    Obstacle.CERTIFICATE_DATE: "Check this machine's clock. If it is right, the server's operator must renew "
    "the certificate.",
    Obstacle.NO_CERTIFICATES: "Install the package `ca-certificates`. If `SSL_CERT_FILE` is set, check that "
    "file instead.",
    Obstacle.RELAY_VERSION_DIFFERS: "Update the app, or name another relay in `relay.urls`.",
    Obstacle.RELAY_URL_UNLISTED: "Put the URL that its operator names into `relay.urls`, or have this one "
    "added: to `--url` of `serve relay`, or to `relay_urls` of iroh-relay.",
}
# What iroh-relay 1.7.0 answers (src/server/http_server.rs, src/protos/handshake.rs), and ours too. Our
# signature covers the URL, which is the only part of it that a relay can disagree with.
RELAY_ANSWERS = {
    "HTTP status 426": Obstacle.RELAY_VERSION_DIFFERS,
    "denied: signature invalid": Obstacle.RELAY_URL_UNLISTED,
}


def obstacle_of(reason: str) -> Obstacle | None:
    """Return the obstacle that the ``reason`` of a RelayUnavailable names, if any."""
    return next((one for one in Obstacle if reason.startswith(one)), None)
