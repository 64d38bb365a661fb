"""Starts a detached program that outlives its parent. Failures raise OSError.

The program locks its output file for its whole lifetime, so the lock shows whether it is running. A stored process id
would be less reliable: it could be missing after a kill, or be reused by another program.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

if sys.platform != "win32":
    import fcntl


def start(commands: Sequence[Sequence[str]], output: Path, pid_file: Path, environment: Mapping[str, str]) -> None:
    """Run the commands one after another in a detached process, stopping at the first failure.

    The last command is the long-running program. Does nothing if the commands of an earlier call are still running.
    """
    if is_running(output):
        return
    arguments = [sys.executable, "-I", __file__, str(pid_file), json.dumps(commands)]
    with open(output, "ab") as file:
        if sys.platform == "win32":
            flags = subprocess.CREATE_NO_WINDOW | subprocess.CREATE_NEW_PROCESS_GROUP
        else:
            flags = 0
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        subprocess.run(
            arguments, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=output.parent, env=environment,
            start_new_session=True, creationflags=flags, check=False,
        )  # fmt: skip


def is_running(output: Path) -> bool:
    try:
        if sys.platform == "win32":
            os.rename(output, output)
        else:
            with open(output, "rb") as file:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except BlockingIOError:
        return True
    except PermissionError:
        if sys.platform == "win32":
            return True
        raise
    return False


def _run(pid_file: Path, commands: Sequence[Sequence[str]], *, is_child: bool) -> None:
    if not is_child:  # The caller waits for this process, so it leaves no zombie behind.
        child = subprocess.Popen([sys.executable, "-I", *sys.argv, "child"])
        pid_file.write_text(f"{child.pid}\n")
        os._exit(0)
    for command in commands[:-1]:
        if status := subprocess.call(command):
            sys.exit(status)
    if sys.platform == "win32":
        program = subprocess.Popen(commands[-1])
        pid_file.write_text(f"{program.pid}\n")
        sys.exit(program.wait())
    os.execv(commands[-1][0], list(commands[-1]))


if __name__ == "__main__":
    _run(Path(sys.argv[1]), json.loads(sys.argv[2]), is_child=len(sys.argv) > 3)
