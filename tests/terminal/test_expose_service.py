"""`expose` with pasted output, two programs at one port, and a busy server."""

import socket
import textwrap
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Event, Thread
from time import sleep
from urllib.request import ProxyHandler, build_opener

import pytest

from kits.commands import running
from peers.sidecar import DEADLINE_S


@pytest.mark.long
def test_a_quoted_output_leads_to_the_named_host_whose_queue_stays_free(tmp_path):
    class Server(HTTPServer):
        address_family, request_queue_size = socket.AF_INET6, 3

    class Slow(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(204)
            self.end_headers()
            if self.path == "/slow":
                done.wait(DEADLINE_S)

    done, fetch = Event(), build_opener(ProxyHandler({})).open
    with (
        socket.create_server(("127.0.0.1", 0)) as other,
        Server(("::1", other.getsockname()[1]), Slow) as web,
    ):
        Thread(target=web.serve_forever, args=(0.01,), daemon=True).start()
        with running("expose", f"http://[::1]:{web.server_port}", "--data-dir", tmp_path) as ada:
            ada.until("(?s)(?=.*kukuritopic).*unused invitations stay valid.*as localhost")
            with running("forward", textwrap.indent(textwrap.fill(ada.seen), "> ")) as ben:
                door = ben.until(r"(?m)^127.0.0.1:(\d+)$")[1]
                fetch(f"http://127.0.0.1:{door}/slow", timeout=DEADLINE_S).close()
                sleep(3)
                socket.create_connection(("::1", web.server_port), 5).close()
                done.set()
        web.shutdown()
