"""A captive portal: redirects every HTTP request to its login page.

Prints a line when it is ready, and ends with stdin.

    python tests/peers/login_page.py 10.201.2.1 80
"""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread


class Portal(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(302)
        self.send_header("Location", "http://login.test/")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Log nothing."""


if __name__ == "__main__":
    server = HTTPServer((sys.argv[1], int(sys.argv[2])), Portal)
    Thread(target=server.serve_forever, daemon=True).start()
    print('"serves"', flush=True)
    sys.stdin.read()
