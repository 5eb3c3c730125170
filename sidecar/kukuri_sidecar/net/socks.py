"""The client's handshake of SOCKS5 (RFC 1928), with a login by password (RFC 1929).

socksio encodes the requests. Its parser takes each read for one whole reply, so replies are read here, by
their length.
"""

from __future__ import annotations

from socksio import socks5

from kukuri_sidecar.net.http_library import AsyncNetworkStream, ProxyError
from kukuri_sidecar.net.obstacles import Obstacle
from kukuri_sidecar.wire.addr import HostPort

_VERSION = 5
_FIELD_BYTES = 255  # One byte gives the length of a name or a password.
_NO_LOGIN, _PASSWORD = socks5.SOCKS5AuthMethod.NO_AUTH_REQUIRED, socks5.SOCKS5AuthMethod.USERNAME_PASSWORD
_FAILURES = {code[0]: code.name.lower().replace("_", " ") for code in socks5.SOCKS5ReplyCode}
_NOT_SOCKS = f"{Obstacle.PROXY_DEAD} (not in SOCKS5)"


async def open_tunnel(
    stream: AsyncNetworkStream, server: HostPort, login: tuple[bytes, bytes] | None
) -> None:
    """Have the proxy connect ``stream`` to ``server``. Raises ProxyError and the errors of ``stream``.

    The proxy resolves the name, so that no DNS query leaves this machine.
    """
    if len(server.host.encode()) > _FIELD_BYTES:
        raise ProxyError("the host name is too long for SOCKS5")
    await _log_in(stream, login)
    request = socks5.SOCKS5CommandRequest.from_address(socks5.SOCKS5Command.CONNECT, server)
    await stream.write(request.dumps())
    code = await _read_code(stream)
    if code == socks5.SOCKS5ReplyCode.CONNECTION_NOT_ALLOWED_BY_RULESET:
        raise ProxyError(f"{Obstacle.PROXY_FORBIDS} (SOCKS5)")
    if code != socks5.SOCKS5ReplyCode.SUCCEEDED:
        raise ProxyError(f"the proxy could not connect: {_FAILURES.get(code[0], f'code {code[0]}')}")
    match (await _read(stream, 2))[1:]:
        case socks5.SOCKS5AType.IPV4_ADDRESS:
            address_bytes = 4
        case socks5.SOCKS5AType.IPV6_ADDRESS:
            address_bytes = 16
        case socks5.SOCKS5AType.DOMAIN_NAME:
            (address_bytes,) = await _read(stream, 1)
        case _:
            raise ProxyError(_NOT_SOCKS)
    await _read(stream, address_bytes + 2)  # the proxy's own address and port


async def _log_in(stream: AsyncNetworkStream, login: tuple[bytes, bytes] | None) -> None:
    await stream.write(
        socks5.SOCKS5AuthMethodsRequest([_NO_LOGIN, _PASSWORD] if login else [_NO_LOGIN]).dumps()
    )
    method = await _read_code(stream)
    if method == _NO_LOGIN:
        return
    if method == _PASSWORD and login and max(map(len, login)) <= _FIELD_BYTES:
        await stream.write(socks5.SOCKS5UsernamePasswordRequest(*login).dumps())
        _, status = await _read(stream, 2)  # Proxies differ in the version that they put first.
        if status == 0:
            return
    raise ProxyError(f"{Obstacle.PROXY_LOGIN} (SOCKS5)")


async def _read_code(stream: AsyncNetworkStream) -> bytes:
    """Read the version that begins a reply, and return the byte after it."""
    start = await _read(stream, 2)
    if start[0] != _VERSION:
        raise ProxyError(_NOT_SOCKS)
    return start[1:]


async def _read(stream: AsyncNetworkStream, count: int) -> bytes:
    """Read exactly ``count`` bytes: what follows the reply belongs to the server."""
    data = b""
    while len(data) < count:
        if not (more := await stream.read(count - len(data))):
            raise ProxyError(_NOT_SOCKS)
        data += more
    return data
