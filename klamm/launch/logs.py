"""Configures a node's logging to standard error: one line per event, as text or JSON."""

from __future__ import annotations

import json
import logging
import sys
import traceback
from contextlib import suppress
from typing import Final, TextIO

from klamm.system.calls import SYSTEM

TEXT_FORMAT = logging.Formatter("%(asctime)s.%(msecs)03d %(levelname)-7s %(message)s", "%H:%M:%S")
_PIECE_CHARACTERS: Final = 1000
"""A pipe that is writable has room for 4,096 bytes."""
_PATIENCE_S: Final = 1.0


class LogStream:
    """Keeps a pipe that nobody reads from freezing the process. It is not thread-safe.

    It drops lines while the pipe stays full, and says how many once there is room.
    """

    def __init__(self, stream: TextIO, *, is_json: bool) -> None:
        self._stream, self._is_json = stream, is_json
        self._dropped = 0
        self._is_in_line = False

    def write(self, line: str) -> None:
        """Write and flush a line that has its line break."""
        with suppress(OSError):  # keep running if the reader has closed the pipe
            if self._dropped and self._put(self._notice(), 0):
                self._dropped = 0
            if self._dropped or not self._put(line, _PATIENCE_S):
                self._dropped += 1

    def _notice(self) -> str:
        text = f"lines left out of the log, because nothing has read it: {self._dropped}"
        line = json.dumps({"level": "warning", "message": text}) if self._is_json else f"klamm: {text}"
        return f"\n{line}\n" if self._is_in_line else f"{line}\n"

    def _put(self, text: str, patience_s: float) -> bool:
        for start in range(0, len(text), _PIECE_CHARACTERS):
            if not SYSTEM.wait_writable(self._stream, patience_s):
                return False
            piece = text[start : start + _PIECE_CHARACTERS]
            self._stream.write(piece)
            self._stream.flush()
            self._is_in_line = not piece.endswith("\n")
        return True


class JsonFormatter(logging.Formatter):
    """One JSON object per line: time (ISO 8601, UTC), level, logger, message, and the traceback of an exception."""

    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": self.formatTime(record, "%Y-%m-%dT%H:%M:%S") + f".{int(record.msecs):03d}",
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)
        return json.dumps(line)


def escape_record(record: logging.LogRecord) -> bool:
    """Escape the control characters in a record's message and traceback. Return True, as a logging filter does.

    Clients' text reaches the log as arguments, so a message with arguments becomes one line. Other messages, such as
    asyncio's, and tracebacks keep their lines.
    """
    try:
        message = record.getMessage()
    except Exception:
        return True  # the handler reports the faulty call
    _, error, _ = record.exc_info or (None, None, None)
    if message.isprintable() and error is None:
        return True
    from klamm.system.plain_text import plain, plain_message

    if not message.isprintable():
        record.msg = plain(message) if record.args else plain_message(message)
        record.args = ()
    if error is not None:
        record.exc_text = "".join(map(plain_message, traceback.format_exception(error))).removesuffix("\n")
    return True


def configure(form: str, level: str) -> None:
    """Write the log of this process to standard error. `form` is 'text' or 'json'."""
    handler = logging.StreamHandler(LogStream(sys.stderr, is_json=form == "json"))
    if form == "json":
        handler.setFormatter(JsonFormatter())
    else:
        handler.setFormatter(TEXT_FORMAT)
        handler.addFilter(escape_record)
    logging.basicConfig(level=level.upper(), handlers=[handler], force=True)
