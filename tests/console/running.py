"""Starts a node with the console and the Schema Registry, and sends HTTP requests to it."""

from __future__ import annotations

import json
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlencode

from compat.harness.waiting import wait_until_ready


class ConsoleResponse(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Console:
    def __init__(self, ready: dict[str, Any]) -> None:
        self.ready = ready
        self.root = ready["console"].split(",")[0].removesuffix("/console/")

    def ask(self, path: str, data: bytes | None = None, method: str | None = None, **headers: str) -> ConsoleResponse:
        sent = {name.replace("_", "-"): value for name, value in headers.items()}
        request = urllib.request.Request(self.root + path, data, sent, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return ConsoleResponse(response.status, response.headers, response.read())
        except urllib.error.HTTPError as error:
            return ConsoleResponse(error.code, error.headers, error.read())

    def get(self, path: str, **parameters: object) -> Any:
        answer = self.ask(f"/api/{path}?{urlencode(parameters)}")
        assert answer.status == 200, answer.body
        return answer.json

    def post(self, path: str, /, **body: object) -> Any:
        answer = self.ask(f"/api/{path}", json.dumps(body).encode(), Content_Type="application/json")
        assert answer.status == 200, answer.body
        return answer.json

    def refusal(self, path: str, /, **body: object) -> tuple[int, str]:
        """Status and message for a change that is refused."""
        answer = self.ask(f"/api/{path}", json.dumps(body).encode(), Content_Type="application/json")
        return answer.status, answer.json["error"]


@contextmanager
def running(directory: Path, *arguments: str) -> Iterator[Console]:
    ready = directory / "ready.json"
    command = [sys.executable, "-m", "klamm", "start", "--memory", "--port", "0", "--ready-file", str(ready)]
    command += ["--console", "0", "--registry", "0", "--log-level", "warning", *arguments]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield Console(wait_until_ready(process, ready))
        finally:
            process.terminate()
            assert "Traceback" not in process.communicate()[1]
