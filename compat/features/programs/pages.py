"""Extracts the examples from a documentation page, and runs them in separate network and PID namespaces."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

WITH_OWN_TESTS = ("containers.md", "python-frameworks.md", "faststream.md", "quix-streams.md", "fastapi.md")
"""The last three pages exist only in earlier releases."""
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
    return "\n".join(re.findall(rf"^```{language}\n(.*?)^```$", page.read_text("utf-8"), re.MULTILINE | re.DOTALL))


def run_isolated(script: str, folder: Path) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "KLAMM_"))}
    environment |= {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "no_proxy": "*"}
    environment["KLAMM_FAIL_ON_WARNINGS"] = "1"  # the manual's tests must not even get a hint
    command = ["unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", script]
    subprocess.run(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, check=True, timeout=240)


def pages_of(root: Path) -> list[Path]:
    manual = sorted(path for path in (root / "docs").rglob("*.md") if path.parent.name != "decisions")
    return [root / "README.md", *(path for path in manual if path.name not in WITH_OWN_TESTS)]
