"""Runs the init scripts of Bitnami's Kafka image, once per data directory, while the broker is serving.

Bitnami's image runs the scripts before Kafka starts, so scripts that create topics do so in background jobs. klamm
waits for these jobs before it reports the broker as ready.
"""

from __future__ import annotations

import contextlib
import logging
import os
import subprocess
import sys
import threading
from typing import IO, Final

from klamm.system.text_files import EncodingError, decode_text, read_limited

log = logging.getLogger(__name__)

_DONE_FILE: Final = "klamm.init-scripts"
"""The file in the data directory that lists the scripts that have run, one per line. Kafka ignores it."""
_BACKGROUND_S: Final = 90.0
"""How long to wait for a script's background jobs. A longer job is assumed to run forever."""


class ScriptFailed(Exception):
    pass


def run_init_scripts(folder: str, data_dir: str | None) -> None:
    """Run the `.sh` files in `folder` that have not run yet, sorted by name. Raises ScriptFailed or OSError.

    If `data_dir` is None, there is no record of earlier runs, so all scripts are run.
    """
    names = sorted(
        os.path.relpath(os.path.join(directory, name), folder)
        for directory, _, files in os.walk(folder)
        for name in files
        if "/.." not in directory  # skip Kubernetes' `..data` directories, into which a ConfigMap's files link
    )
    done_file = os.devnull if data_dir is None else os.path.join(data_dir, _DONE_FILE)
    done = []
    with contextlib.suppress(FileNotFoundError):
        done = read_limited(done_file).splitlines()
    for name in names:
        if not name.lower().endswith(".sh"):
            log.warning("%s/%s is not run: its name does not end with .sh", folder, name)
        elif os.fsencode(name) not in done:
            _run(os.path.join(folder, name))
            with open(done_file, "ab") as file:
                file.write(os.fsencode(name) + b"\n")


def _run(path: str) -> None:
    log.info("running %s", path)
    content = read_limited(path)
    try:
        decoded = decode_text(content, path, "surrogateescape")  # a shell accepts any bytes
    except EncodingError as error:
        raise ScriptFailed(error) from None
    # Git for Windows checks out CRLF line endings, which shells do not accept. A lone CR may be an argument of `tr`.
    text = decoded.replace("\r\n", "\n").encode(errors="surrogateescape")
    is_program = text == content and text.startswith(b"#!") and os.access(path, os.X_OK)
    command = [path] if is_program else ["bash", "-c", os.fsdecode(text), path]
    script = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    copying = threading.Thread(target=_copy, args=(script.stdout,), daemon=True)
    copying.start()
    if script.wait():
        raise ScriptFailed(f"{path} ended with status {script.returncode}")
    copying.join(_BACKGROUND_S)  # the output stays open until the background jobs exit
    if copying.is_alive():
        log.warning("a job of %s is still running after %g s; the broker is reported as ready", path, _BACKGROUND_S)


def _copy(output: IO[bytes]) -> None:
    with output:
        for line in output:
            sys.stderr.write(line.decode(errors="replace"))
