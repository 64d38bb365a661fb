"""`--ready-file`: writes one line of JSON when the server is ready, for the program that started it.

A regular file is replaced atomically, but only if it is empty or was written by klamm. Symlinks are followed, devices
and pipes are written to directly, and `-` means standard output.
"""

from __future__ import annotations

import errno
import json
import logging
import os
import socket
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, TextIO

from klamm.log.disk.disk import RealDisk
from klamm.server.config.values import ConfigError
from klamm.system.addresses import split_address

log = logging.getLogger(__name__)

STANDARD_OUTPUT: Final = "-"
_CONNECT_TIMEOUT_S: Final = 1.0


def prepare_ready_file(path: str | None) -> bytes | None:
    """Check the ready file's path, and remove a file left by an earlier run. Raises ConfigError or OSError.

    Returns the content of the removed file, or None.
    """
    if path is None or path == STANDARD_OUTPUT or _output_to(path) is not None or _is_special(path):
        return None
    target = os.path.realpath(path)
    directory = os.path.dirname(target)
    if not os.path.isdir(directory):
        raise ConfigError("--ready-file", path, f"a file in an existing directory; {directory} does not exist")
    if os.path.isdir(target):
        raise ConfigError("--ready-file", path, "a file, not a directory")
    if os.path.isfile(target) and os.path.getsize(target):  # keep an empty file, which its creator is polling
        from klamm.launch.own_files import has_other_data, is_ready_file
        from klamm.system.text_files import read_limited

        if has_other_data(target, is_ready_file):
            raise ConfigError("--ready-file", path, "a new file, or one written by klamm; this file has other data")
        content = read_limited(target)
        os.remove(target)
        return content
    return None


@contextmanager
def replacing_ready_file(path: str) -> Iterator[None]:
    """Prepare the ready file for a startup. If that is refused, give a server that is still running its file back.

    The file must be removed before the checks, or a script could take an old one for the new server's.
    """
    content = prepare_ready_file(path)
    try:
        yield
    except Exception:
        if content and not os.path.exists(path):
            from klamm.launch.own_files import json_object

            earlier = json_object(content)
            if _is_listening(str(earlier.get("bootstrap_servers", ""))):
                write_ready(path, earlier)
        raise


def _is_listening(bootstrap_servers: str) -> bool:
    try:
        socket.create_connection(split_address(bootstrap_servers.partition(",")[0]), _CONNECT_TIMEOUT_S).close()
    except (OSError, ValueError):
        return False
    return True


def write_ready(path: str, ready: Mapping[str, Any]) -> None:
    """Write `ready` to the ready file. Raises OSError."""
    text = json.dumps(ready) + "\n"
    if (output := 1 if path == STANDARD_OUTPUT else _output_to(path)) is not None:
        if not announce(text, sys.stdout if output == 1 else sys.stderr):
            log.warning("--ready-file %s was not written: no process reads the standard output", path)
        return
    if _is_special(path):
        try:
            flags = os.O_WRONLY
            if sys.platform != "win32":
                flags |= os.O_NONBLOCK
            descriptor = os.open(path, flags)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            log.warning("--ready-file %s was not written: no process reads the pipe", path)
            return  # not a reason to stop the broker
        try:
            os.write(descriptor, text.encode())
        finally:
            os.close(descriptor)
        return
    target = os.path.realpath(path)
    temporary = f"{target}.{os.getpid()}.tmp"
    with open(temporary, "w", encoding="utf-8") as file:
        file.write(text)
    RealDisk().rename(temporary, target)  # on Windows, this waits for readers of the old file


def _output_to(path: str) -> int | None:
    """Return 1 if stdout is redirected to `path`, 2 if stderr is, and otherwise None.

    Such a file must not be replaced, because the log output that goes to it would be lost.
    """
    for descriptor in (1, 2):
        try:
            if os.path.samestat(os.fstat(descriptor), os.stat(path)):
                return descriptor
        except OSError:
            pass  # the output is closed, or the file does not exist
    return None


def _is_special(path: str) -> bool:
    """Return whether the path is a device or a pipe, or a symlink to one, such as /dev/stdout."""
    return os.path.exists(path) and not os.path.isfile(path) and not os.path.isdir(path)


def announce(text: str, stream: TextIO) -> bool:
    """Write and flush `text`. If the stream is a closed pipe, redirect it to the null device and return False."""
    try:
        print(text, end="", file=stream, flush=True)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())  # or the flush at exit would fail
        return False
    return True
