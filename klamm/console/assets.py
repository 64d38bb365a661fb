"""Serves the console's static files. Files are read on each request, so an edit is visible after a page reload."""

from __future__ import annotations

import hashlib
from importlib.resources import files
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from klamm.http.message import Response, text_response

if TYPE_CHECKING:
    from klamm.http.message import Request

_PAGES: Final = files("klamm.console") / "pages"
PREFIX: Final = "/console/"
_FILES: Final = "assets/"
_LIBRARY: Final = "vendor/preact-htm.js"
_TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
SAFETY: Final = [
    (
        "Content-Security-Policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("X-Content-Type-Options", "nosniff"),
    ("X-Frame-Options", "DENY"),
    ("Referrer-Policy", "no-referrer"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
    ("Cache-Control", "no-cache"),
]


def page_response(request: Request) -> Response:
    """Serve a static file. If the URL names one of the console's views instead of a file, serve `index.html`."""
    if request.method not in ("GET", "HEAD"):
        return text_response(405, "pages support GET and HEAD")._replace(headers=[("Allow", "GET, HEAD")])
    if not request.path.startswith(PREFIX):
        return _redirect(request, PREFIX)
    name = request.path.removeprefix(PREFIX)
    if "/" not in name:
        return _file(request, "index.html")
    if not name.startswith(_FILES):  # the page resolves asset and API URLs relative to its own URL
        return _redirect(request, PREFIX + name.partition("/")[0])
    name = name.removeprefix(_FILES)
    known = {entry.name for entry in _PAGES.iterdir()} | {_LIBRARY}
    return _file(request, name) if name in known and _type(name) else text_response(404, f"there is no file {name}")


def _redirect(request: Request, path: str) -> Response:
    """Redirect to `path` with a relative URL, because a reverse proxy may serve the console under a prefix."""
    target = "../" * (request.path.count("/") - 1) + path[1:] + (f"?{request.query}" if request.query else "")
    return Response(302, headers=[("Location", quote(target, safe="/?&=%+:,"))])


def _file(request: Request, name: str) -> Response:
    data = _PAGES.joinpath(*name.split("/")).read_bytes()
    tag = f'"{hashlib.sha256(data).hexdigest()[:20]}"'
    headers = [*SAFETY, ("ETag", tag)]
    if request.headers.get("if-none-match") == tag:
        return Response(304, headers=headers)
    return Response(200, data, _type(name), headers)


def _type(name: str) -> str | None:
    return _TYPES.get(name[name.rfind(".") :])
