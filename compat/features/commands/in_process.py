"""Runs the `klamm` command in this process, which avoids the time for interpreter startup."""

from __future__ import annotations

import io
import sys
from contextlib import redirect_stderr, redirect_stdout
from typing import NamedTuple, TextIO
from unittest.mock import patch

from klamm.cli.main import main


class Done(NamedTuple):
    """Bytes of `out` that are not UTF-8 are surrogates, as in `os.fsdecode`."""

    status: int
    out: str
    err: str


def klamm(*arguments: str, stdin: str | bytes | TextIO = b"") -> Done:
    """Run a command. To `produce`, a string or bytes are like a pipe."""
    if isinstance(stdin, str | bytes):
        stdin = io.TextIOWrapper(
            io.BytesIO(stdin.encode(errors="surrogateescape") if isinstance(stdin, str) else stdin)
        )
    written, err = io.BytesIO(), io.StringIO()
    out = io.TextIOWrapper(written, encoding="utf-8", newline="", write_through=True)
    with redirect_stdout(out), redirect_stderr(err), patch.object(sys, "stdin", stdin):
        try:
            status = main(arguments)
        except SystemExit as ended:
            status = int(ended.code or 0)
    return Done(status, written.getvalue().decode(errors="surrogateescape"), err.getvalue())
