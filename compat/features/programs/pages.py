"""Extracts the examples from a documentation page, and runs them in separate network and PID namespaces."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

WITH_OWN_TESTS = ("containers.md", "python-frameworks.md")
PRELUDE = """
set -euo pipefail
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
ip link set lo up
declare -A running
curl() { command curl --silent --show-error --fail-with-body --max-time 30 "$@"; }
klamm() {
  case "$1 ${2:-}" in "start "* | "proxy --listen") ;; *) command klamm "$@"; return ;; esac
  if [ -n "${running[$1]:-}" ]; then kill "${running[$1]}"; wait "${running[$1]}"; fi
  rm -f "$1.ready"
  env klamm "$@" --ready-file "$1.ready" &
  running[$1]=$!
  until [ -s "$1.ready" ]; do kill -0 $!; sleep 0.05; done
}
"""


def blocks(page: Path, language: str) -> str:
    return blocks_in(page.read_text("utf-8"), language)


def blocks_in(text: str, language: str) -> str:
    return "\n".join(re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))


def unrun_commands(text: str) -> list[list[str]]:
    """Return the arguments of each `klamm` command in a page's indented and ```bash blocks, which no test runs."""
    lines = re.findall(r"^    (klamm \w[^#|>\n]*)", text.replace("\\\n", ""), re.MULTILINE)
    lines += re.findall(r"^(klamm \w[^#|>\n]*)", blocks_in(text, "bash").replace("\\\n", ""), re.MULTILINE)
    without_synopses = [line for line in lines if "[" not in line and "..." not in line]
    commands = [shlex.split(line.partition("   ")[0])[1:] for line in without_synopses]
    return [words for words in commands if not words[0].startswith("kafka-")]


def run_commands(script: str, folder: Path) -> None:
    run_isolated(PRELUDE + script, folder)


def run_python(source: str, folder: Path) -> None:
    (folder / "test_page.py").write_text(source, encoding="utf-8")
    run_commands(f"{'pytest' if 'def test_' in source else 'python'} test_page.py", folder)


def run_isolated(script: str, folder: Path) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "KLAMM_"))}
    environment |= {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "no_proxy": "*"}
    environment["KLAMM_FAIL_ON_WARNINGS"] = "1"  # the manual's tests must not even get a hint
    command = ["unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", script]
    subprocess.run(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, check=True, timeout=480)


def pages_of(root: Path) -> list[Path]:
    manual = sorted((root / "docs").rglob("*.md"))
    return [root / "README.md", *(path for path in manual if path.name not in WITH_OWN_TESTS)]
