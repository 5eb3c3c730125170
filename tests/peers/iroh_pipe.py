"""The iroh wheel speaks dumbpipe's protocol, on loopback. It prints `<id>@<address>`, and runs until killed.

    python tests/peers/iroh_pipe.py ID@ADDRESS

After a line on stdin it opens a stream to that peer, and then takes one of each connection. On each it
greets, reads to the end, and answers with the reverse. It resets a stream that says `reset`.
"""

import asyncio
import sys

import iroh

ALPN, PREAMBLE = b"DUMBPIPEV0", b"hello"


async def talk(connection, stream):
    send = stream.send()
    await send.write_all(b"iroh")
    data = await stream.recv().read_to_end(1 << 24)
    if data == b"reset":
        await send.reset(7)
    else:
        await send.write_all(data[::-1])
        await send.finish()
        await send.stopped()
        connection.close(0, b"")
    await connection.closed()


async def main(target):
    options = iroh.EndpointOptions(
        preset=iroh.preset_minimal(),
        bind_addr="127.0.0.1:0",
        alpns=[ALPN],
        relay_mode=iroh.RelayMode.disabled(),
    )
    endpoint = await iroh.Endpoint.bind(options)
    print(f"{endpoint.id().to_bytes().hex()}@{endpoint.bound_sockets()[0]}", flush=True)
    await asyncio.to_thread(sys.stdin.readline)  # The test first puts our id on its list.
    peer, address = target.split("@")
    peer = iroh.EndpointAddr(iroh.EndpointId.from_bytes(bytes.fromhex(peer)), None, [address])
    connection = await endpoint.connect(peer, ALPN)
    stream = await connection.open_bi()
    await stream.send().write_all(PREAMBLE)
    await talk(connection, stream)
    while incoming := await endpoint.accept_next():
        connection = await (await incoming.accept()).connect()
        stream = await connection.accept_bi()
        assert await stream.recv().read_exact(len(PREAMBLE)) == PREAMBLE
        await talk(connection, stream)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
