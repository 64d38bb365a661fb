"""The examples of the README and the manual run as they are: the ```sh blocks of a page in order, and its Python.

A page has namespaces of its own for network and processes, so its commands can use the default ports, and leave
nothing behind. `klamm start` and `klamm proxy --listen` stay in the background, as in another terminal, until the next
one replaces them.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT

WITH_OWN_TESTS = ("containers.md",)
PAGES = [ROOT / "README.md", *sorted(path for path in (ROOT / "docs").glob("*.md") if path.name not in WITH_OWN_TESTS)]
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
    command = ["unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", script]
    subprocess.run(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, check=True, timeout=240)


@pytest.mark.needs("unshare", "ip", "curl", "jq")
@pytest.mark.parametrize("page", [page for page in PAGES if blocks(page, "sh")], ids=lambda page: page.name)
def test_commands(page: Path, tmp_path: Path) -> None:
    run_isolated(PRELUDE + blocks(page, "sh"), tmp_path)


@pytest.mark.needs("unshare", "ip")
@pytest.mark.parametrize("page", [page for page in PAGES if blocks(page, "python")], ids=lambda page: page.name)
def test_python(page: Path, tmp_path: Path) -> None:
    source = blocks(page, "python")
    (tmp_path / "test_page.py").write_text(source, encoding="utf-8")
    run_isolated(f"{PRELUDE}{'pytest' if 'def test_' in source else 'python'} test_page.py", tmp_path)


@pytest.mark.needs("unshare", "ip")
@pytest.mark.parametrize("script", ["klamm start --memory --brokers 0", "klamm topics list --timeout 0.1 | cat"])
def test_a_failing_command_is_noticed(script: str, tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        run_isolated(f"{PRELUDE}{script}\ntrue", tmp_path)
