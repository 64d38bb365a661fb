"""A mock webhook endpoint. POST stores the body, GET prints the stored bodies one a line, and DELETE clears them.

Usage: python webhook.py PORT
"""

import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

bodies: list[bytes] = []


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        length = int(self.headers.get("Content-Length", "0"))
        body = self.rfile.read(length)
        if len(body) < length:  # a real endpoint does not act on half a request
            self.close_connection = True
            return
        bodies.append(body)
        self.reply(b"")

    def do_GET(self) -> None:
        lines = [" ".join(body.decode(errors="backslashreplace").splitlines()) + "\n" for body in bodies]
        self.reply("".join(lines).encode())

    def do_DELETE(self) -> None:
        bodies.clear()
        self.reply(b"")

    def reply(self, body: bytes) -> None:
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # with the default of 5, a burst of connections would wait for TCP retransmissions


if __name__ == "__main__":
    Server(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
