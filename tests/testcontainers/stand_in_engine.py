"""A small server that stands in for the user's container engine."""

import json
import socketserver
import tempfile
import threading
from http.server import BaseHTTPRequestHandler

import pytest


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        path = self.path.partition("?")[0].removeprefix("/v1.44")
        self.server.requests.append(f"{self.command} {path}")
        name = body.get("Name") or body.get("Image") or "any"
        value = [{"Id": "real"}] if path == "/containers/json" else {"Id": name, "Name": name, "ApiVersion": "1.44"}
        is_missing = path.startswith("/volumes/") and self.command == "GET" and path != "/volumes/old"
        if path == "/networks/net":
            value["Name"] = "net"
        data = json.dumps(value).encode()
        self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n" % (404 if is_missing else 200, len(data)))
        self.wfile.write(b"Content-Type: application/json\r\nConnection: close\r\n\r\n" + data)
        self.close_connection = True

    do_GET = do_POST = do_DELETE = respond


@pytest.fixture
def engine():
    with (
        tempfile.TemporaryDirectory() as folder,
        socketserver.ThreadingUnixStreamServer(f"{folder}/s", Handler) as server,
    ):
        server.requests, server.url = [], f"unix://{folder}/s"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
