"""Configures a node's logging to standard error: one line per event, as text or JSON."""

from __future__ import annotations

import json
import logging
import traceback

TEXT_FORMAT = logging.Formatter("%(asctime)s.%(msecs)03d %(levelname)-7s %(message)s", "%H:%M:%S")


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
    handler = logging.StreamHandler()
    if form == "json":
        handler.setFormatter(JsonFormatter())
    else:
        handler.setFormatter(TEXT_FORMAT)
        handler.addFilter(escape_record)
    logging.basicConfig(level=level.upper(), handlers=[handler], force=True)
