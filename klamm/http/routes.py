"""Finds the handler for a method and a path."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Generic, TypeVar
from urllib.parse import unquote_to_bytes

from klamm.tuples import NamedTuple

H = TypeVar("H")


class InvalidPathError(ValueError):
    """A path with an empty or undecodable segment, or with control characters."""


class RouteMatch(NamedTuple, Generic[H]):
    """A route that matches a path. `handler` is None if the route does not support the method."""

    handler: H | None
    names: dict[str, str]
    methods: Sequence[str]


class _Node(Generic[H]):
    __slots__ = ("fixed", "methods", "name", "named")

    def __init__(self) -> None:
        self.fixed: dict[str, _Node[H]] = {}
        self.named: _Node[H] | None = None
        self.name = ""
        self.methods: dict[str, H] = {}


class Routes(Generic[H]):
    """A routing table of path templates, such as `/subjects/{subject}/versions`.

    If both a literal segment and a placeholder match, the literal segment takes precedence.
    """

    def __init__(self) -> None:
        self._root: _Node[H] = _Node()

    def add(self, method: str, template: str, handler: H) -> None:
        node = self._root
        for segment in template.split("/")[1:]:
            if not segment:
                continue
            if segment.startswith("{"):
                if node.named is None:
                    node.named = _Node()
                    node.named.name = segment[1:-1]
                node = node.named
                assert node.name == segment[1:-1], f"{template}: this segment already has the name {node.name}"
            else:
                node = node.fixed.setdefault(segment, _Node())
        node.methods[method] = handler

    def find(self, method: str, path: str) -> RouteMatch[H] | None:
        """Return the route for a percent-encoded path, or None.

        A trailing slash is ignored. Raises InvalidPathError.
        """
        match = _match(self._root, split_path(path), 0, {})
        if match is None:
            return None
        node, names = match
        return RouteMatch(node.methods.get(method), names, list(node.methods))


def split_path(path: str) -> list[str]:
    """Split a path into percent-decoded segments. Raises InvalidPathError."""
    segments = path.split("/")[1:]
    if segments and not segments[-1]:
        segments.pop()
    decoded = []
    for segment in segments:
        try:
            text = unquote_to_bytes(segment).decode()
        except UnicodeDecodeError:
            raise InvalidPathError(f"{segment!r} is not percent-encoded UTF-8") from None
        if not text:
            raise InvalidPathError("the path has an empty segment")
        if any(character < " " or character == "\x7f" for character in text):
            raise InvalidPathError(f"{segment!r} contains a control character")
        decoded.append(text)
    return decoded


def _match(
    node: _Node[H], segments: list[str], index: int, names: dict[str, str]
) -> tuple[_Node[H], dict[str, str]] | None:
    if index == len(segments):
        return (node, names) if node.methods else None
    following = node.fixed.get(segments[index])
    if following is not None and (match := _match(following, segments, index + 1, names)) is not None:
        return match
    if node.named is None:
        return None
    return _match(node.named, segments, index + 1, {**names, node.named.name: segments[index]})
