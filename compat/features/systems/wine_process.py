"""`python wine_process.py wine PROGRAM ARGUMENTS...` makes a Windows program behave like a Linux child process.

SIGTERM is forwarded as Ctrl-C, and the program is killed with this process. Its standard streams are pipes, because
under wine 8 Python does not start if they are Linux files.
"""

from __future__ import annotations

import ctypes
import os
import signal
import stat
import subprocess
import sys
import threading
from typing import IO, Final

_PR_SET_PDEATHSIG: Final = 1
_LAST_OUTPUT_S: Final = 0.2
"""Wine's own processes can keep the pipes open."""


def _copy(pipe: IO[bytes] | None, descriptor: int) -> None:
    assert pipe is not None
    while data := os.read(pipe.fileno(), 65536):
        os.write(descriptor, data)


def main() -> int:
    prctl, has_pipe = ctypes.CDLL(None).prctl, stat.S_ISFIFO(os.fstat(0).st_mode)
    child = subprocess.Popen(
        sys.argv[1:],
        stdin=None if has_pipe else subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        preexec_fn=lambda: prctl(_PR_SET_PDEATHSIG, signal.SIGKILL),
    )
    if child.stdin is not None:
        child.stdin.close()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: child.send_signal(signal.SIGINT))
    copies = [threading.Thread(target=_copy, args=pair, daemon=True) for pair in ((child.stdout, 1), (child.stderr, 2))]
    for copy in copies:
        copy.start()
    status = child.wait()
    for copy in copies:
        copy.join(_LAST_OUTPUT_S)
    return status


if __name__ == "__main__":
    sys.exit(main())
