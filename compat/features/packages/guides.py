"""Follows the section "Installation" of a Java, Node or Go guide to the letter, in a fresh home and without root."""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from compat.harness.kafka_jars import ROOT
from tools.release.programs import run

GREEN = {"node": r"pass 1\n", "go": r"\nok\s+shop", "java": r"Tests run: 1, Failures: 0, Errors: 0"}
"""What each guide's test runner prints if the first test passes."""
NOBODY = 65534
USER: dict[str, Any] = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.getuid() == 0 else {}
SOURCES = ("klamm", "compat", "clients", "tools", "hatch_build.py", "pyproject.toml", "README.md", "LICENSE")
NETWORK = re.compile(r"(?i)proxy|cert|_ca_|index|registry")
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
# In a fresh home, Go compiles its standard library. That is much faster without optimization and debug information.
QUICK_GO = "'-gcflags=all=-N -l -dwarf=false'"


def script_of(guide: str) -> tuple[list[str], str]:
    """Return the shell lines in a guide's text, and a script that also writes each block that follows a file name."""
    (section,) = re.findall(r"^## Installation\n(.*?)^##", guide, re.M | re.S)
    commands, script = list[str](), []
    for name, language, text in re.findall(r"(?:`([\w./]+)`:\n\n)?```(\w+)\n(.*?)```\n", section, re.S):
        assert name or language == "bash", f"a {language} block follows no file name"
        commands += [] if name else text.splitlines()
        script.append(f"cat >{name} <<'END'\n{text}END\n" if name else text)
    return commands, "".join(script)


def shell(home: Path, folder: str, script: str) -> str:
    kept = {name: text for name, text in os.environ.items() if NETWORK.search(name)}
    path = [each for each in os.get_exec_path() if not USER or not Path(each).is_relative_to(Path.home())]
    # The JVM takes the home from the user database.
    env = {"HOME": str(home), "PATH": ":".join(each for each in path if ".venv" not in each), "LANG": "C.UTF-8",
           "MAVEN_OPTS": f"-Duser.home={home} {QUICK_JVM}", "GOTOOLCHAIN": "local", "GOFLAGS": QUICK_GO,
           "KLAMM_FAIL_ON_WARNINGS": "1"}  # fmt: skip
    done = subprocess.run(["bash", "-ec", f"mkdir -p {folder}; cd {folder}\n{script}"], cwd=home, env=kept | env,
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, **USER)  # fmt: skip
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
    return str(done.stdout)


@contextmanager
def fresh_home() -> Iterator[Path]:
    """Create a home directory with a copy of the checkout in `klamm`."""
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o777)
        home = Path(name, "home")
        files = run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *SOURCES, cwd=ROOT)
        for file in filter(Path.is_file, (ROOT / each for each in files.split("\0"))):
            copy = Path(name, "source", file.relative_to(ROOT))
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
        shell(Path(name), "home", "cp -R ../source klamm")
        yield home
        shell(Path(name), ".", "chmod -R u+w home; rm -rf home")
