"""Path conversions. Inside klamm, data directory paths are absolute and use "/" as the separator, even on Windows."""

from __future__ import annotations

import os


def absolute(path: str) -> str:
    """Make a path absolute, with "/" as the separator."""
    return os.path.abspath(path).replace(os.sep, "/")


def of_file_url(url: str) -> str:
    """Return the path of a `file:` URL. As in Java, it may be relative, and its slashes may be missing or doubled."""
    from urllib.parse import unquote

    path = unquote(url[len("file:") :].removeprefix("//localhost").removeprefix("//"))
    return path[1:] if os.path.splitdrive(path[1:])[0].endswith(":") else path


def link_ends(path: str) -> set[str]:
    """Return an absolute path, and also its target if it leads through a symbolic link."""
    return {path, absolute(os.path.realpath(path))}
