"""`tls_front.py IP CERTIFICATE`: accept TLS at port 443 and pass it on to port 80, until killed."""

import asyncio
import ssl
import sys
from contextlib import suppress


async def pump(reader, writer):
    with suppress(OSError):
        while data := await reader.read(65_536):
            writer.write(data)
            await writer.drain()
    writer.close()


async def main(address, certificate):
    async def serve(reader, writer):
        inner_reader, inner_writer = await asyncio.open_connection(address, 80)
        await asyncio.gather(pump(reader, inner_writer), pump(inner_reader, writer))

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    await (await asyncio.start_server(serve, address, 443, ssl=context)).serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
