"""The programs with which scripts check a port or send an HTTP request. They reach only klamm's containers."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final

from klamm.http.client import HttpClient
from klamm.http.message import Request, Response
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.testcontainers.shell.arguments import is_integer, only, option_list, options, seconds
from klamm.testcontainers.shell.interpreter import Program, Shell
from klamm.testcontainers.shell.streams import Streams
from klamm.testcontainers.shell.syntax import unescaped

_TIMEOUT_S: Final = 30
_URL: Final = re.compile(r"(?:http://)?([\w.-]+):([0-9]{1,5})(/[!-~]*)?", re.ASCII)
_HEADER: Final = re.compile(r"([\w-]+):\s*([ -~]*?)\s*", re.ASCII)
_DATA_OPTIONS: Final = ("-d", "--data", "--data-binary", "--data-raw")


def _timeout_s(given: Mapping[str, str], *names: str) -> float:
    for name in names:
        if limit_s := seconds(given.get(name, "")):
            return limit_s
    return _TIMEOUT_S


async def _nc(shell: Shell, words: list[str], streams: Streams) -> int:
    given, rest = options(words, "4Nvzw:q:")
    if len(rest) != 2 or not is_integer(rest[1]):
        raise only(words, "nc -z HOST PORT")
    host, port = rest
    try:
        shell.read(f"/dev/tcp/{host}/{port}")
        if "-v" in given:
            streams.err(f"Connection to {host} {port} port [tcp/*] succeeded!\n".encode())
        if "-z" not in given:
            async with asyncio.timeout(_timeout_s(given, "-w")):
                await _exchange(shell.container.ports.address(host, int(port)), streams)
    except OSError as error:
        streams.err(f"nc: {host}:{port}: {error.strerror or 'timed out'}\n".encode())
        return 1
    return 0


async def _exchange(address: tuple[str, int], streams: Streams) -> None:
    reader, writer = await asyncio.open_connection(*address)
    with contextlib.closing(writer):
        writer.write(await streams.reader().read())
        writer.write_eof()
        streams.out(await reader.read())


async def _send(shell: Shell, url: re.Match[str], request: Request, timeout_s: float) -> Response:
    client = HttpClient(TcpNetwork(), SystemClock(asyncio.get_running_loop()), timeout_s * 1000)
    return await client.send(*shell.container.ports.address(url[1], int(url[2])), request._replace(path=url[3] or "/"))


async def _curl_data(shell: Shell, option: str, value: str, streams: Streams) -> bytes:
    """Return the text of a data option, or the file that `@` names. Raises OSError."""
    if option == "--data-raw" or not value.startswith("@"):
        return value.encode()
    content = await streams.reader().read() if value == "@-" else shell.read(value[1:])
    return content if option == "--data-binary" else content.translate(None, b"\r\n")


async def _curl_request(shell: Shell, words: list[str], found: list[tuple[str, str]], streams: Streams) -> Request:
    parts = [await _curl_data(shell, option, value, streams) for option, value in found if option in _DATA_OPTIONS]
    method = "POST" if parts else "GET"
    headers = {"content-type": "application/x-www-form-urlencoded"} if parts else {}
    for option, value in found:
        if option in ("-X", "--request") and re.fullmatch("[A-Z]+", value):
            method = value
        elif option in ("-H", "--header") and (header := _HEADER.fullmatch(value)):
            headers[header[1].lower()] = header[2]
        elif option in ("-X", "--request", "-H", "--header"):
            raise only(words, "curl -X POST -H 'NAME: VALUE' -d TEXT URL")
    return Request(method, "/", "", headers, b"&".join(parts))


async def _curl(shell: Shell, words: list[str], streams: Streams) -> int:
    flags = "fail silent show-error location insecure head output= max-time= connect-timeout= write-out="
    sending = "request= header= data= data-binary= data-raw="
    found, rest = option_list(words, "fsSLkIo:m:w:X:H:d:", *flags.split(), *sending.split())
    given = dict(found)
    url = _URL.fullmatch(" ".join(rest))
    output = given.get("-o", given.get("--output", "-"))
    summary = unescaped(given.get("-w", given.get("--write-out", "")))
    if url is None or output not in ("-", "/dev/null") or "%" in summary.replace("%{http_code}", ""):
        raise only(words, "curl -fsS -o /dev/null -w %{http_code} http://HOST:PORT/PATH")
    try:
        request = await _curl_request(shell, words, found, streams)
    except OSError as error:
        streams.err(f"curl: (26) the file after @ cannot be read: {error.strerror}\n".encode())
        return 26
    try:
        response = await _send(shell, url, request, _timeout_s(given, "-m", "--max-time"))
    except OSError as error:
        status = 28 if isinstance(error, TimeoutError) else 7
        streams.err(f"curl: ({status}) {error}\n".encode())
        streams.out(summary.replace("%{http_code}", "000").encode())
        return status
    has_failed = response.status >= 400 and ("-f" in given or "--fail" in given)
    if output == "-" and not has_failed:
        wants_head = "-I" in given or "--head" in given
        streams.out(_status_line(response.status) if wants_head else response.body)
    streams.out(summary.replace("%{http_code}", str(response.status)).encode())
    return 22 if has_failed else 0


def _status_line(status: int) -> bytes:
    return f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n\r\n".encode()


async def _wget(shell: Shell, words: list[str], streams: Streams) -> int:
    words = ["--no-verbose" if word == "-nv" else word for word in words]
    given, rest = options(words, "qO:T:t:", "spider", "quiet", "no-verbose", "tries=", "timeout=", "output-document=")
    url = _URL.fullmatch(" ".join(rest))
    output = "/dev/null" if "--spider" in given else given.get("-O", given.get("--output-document"))
    if url is None or output not in ("-", "/dev/null"):
        raise only(words, "wget -q [--spider | -O -] http://HOST:PORT/PATH")
    try:
        response = await _send(shell, url, Request("GET", "/"), _timeout_s(given, "-T", "--timeout"))
    except OSError as error:
        streams.err(f"wget: {error}\n".encode())
        return 4
    if response.status >= 400:
        return 8
    if output == "-":
        streams.out(response.body)
    return 0


PROGRAMS: Final[Mapping[str, Program]] = {"nc": _nc, "ncat": _nc, "curl": _curl, "wget": _wget}
