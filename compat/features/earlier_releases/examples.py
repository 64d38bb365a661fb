"""Turns the examples of a release's README and manual into test modules.

Since 0.2, the ```sh and ```python blocks of a page run as they are. Earlier pages have indented examples, some of which
need a file or a running broker: `_SETUP` provides these. Each documented `klamm` command line, also one that cannot run
here, must still be accepted by the argument parser.
"""

from __future__ import annotations

import re
import shlex
import textwrap
from pathlib import Path

from compat.features.programs.pages import blocks, pages_of

_ONLY_PARSED = re.compile(r"klamm compat |new\.properties|/disk1/|kafka:9092|--stop-on-stdin-close|proxy replay")
"""Indented commands that need Apache Kafka, other machines, a trace, or a program that starts them."""
_DATA = """
klamm start --data-dir data --topic orders --override offsets.topic.num.partitions=50
echo one | klamm produce orders
klamm kafka-console-consumer -b 127.0.0.1:9092 --topic orders --group g17 --max-messages 1 --from-beginning
fresh
klamm start --override log.dirs=data1,data2; fresh
"""
"""The group g17 has its offsets in `__consumer_offsets-7`."""
_SETUP = {
    "README.md": "touch server.properties",
    "log-tools.md": _DATA,
    "programs.md": "klamm start --memory",
    "proxy.md": "klamm start --memory; echo '[[rule]]\ndo = \"count\"' > faults.toml",
}
_BEFORE_COMMAND = {
    "klamm start": "fresh",
    "klamm format": "rm -rf data",
    "/api/records?": "klamm topics create orders",
    "$ID": "ID=$(curl http://127.0.0.1:8082/v3/clusters | jq -r '.data[0].cluster_id')",
}
"""A part of a command -> the line that runs before it."""
_FRESH = """
fresh() {
  if [ -n "${running[start]:-}" ]; then kill "${running[start]}"; wait "${running[start]}"; running[start]=; fi
  rm -rf klamm-data
}
"""
_READERS_CODE = "from kafka import KafkaProducer\nrun_my_service = print\n"
"""What the fragments of the first manuals expect their reader to have."""
_MODULE = """\
import pytest
from klamm.cli.main import parser
from compat.features.programs.pages import PRELUDE, run_isolated
"""
_COMMANDS = """
def test_commands(tmp_path):
    run_isolated(PRELUDE + {script!r}, tmp_path)
"""
_PYTHON = """
def test_python(tmp_path):
    (tmp_path / "test_page.py").write_text({source!r}, encoding="utf-8")
    run_isolated(PRELUDE + "{runner} test_page.py", tmp_path)
"""
_OPTIONS = """
@pytest.mark.parametrize("words", [{words!r}], ids=" ".join)
def test_options_{number}(words):
    parser(words[0]).parse_args(words)
"""
"""Each command line has its own function and so its own fingerprint, because most lines are in several releases."""


def test_modules(root: Path, *, is_current: bool = False) -> dict[str, str]:
    """Return the source of a test module for each page that has examples, by its path below `root`.

    With `is_current`, include only what `programs/test_pages.py` runs in CI: the fenced blocks.
    """
    modules = {}
    for page in pages_of(root):
        text, tests = "" if is_current else page.read_text("utf-8"), ""
        if script := blocks(page, "sh") or _indented_script(page.name, text):
            tests += _COMMANDS.format(script=script)
        if source := blocks(page, "python") or _indented_python(text):
            if "run_my_service(" in source:
                source = _READERS_CODE + source
            tests += _PYTHON.format(source=source, runner="pytest" if "def test_" in source else "python")
        for number, words in enumerate(_command_lines(text)):
            tests += _OPTIONS.format(number=number, words=words)
        if tests:
            name = re.sub(r"\W", "_", str(page.relative_to(root).with_suffix("")))
            modules[f"examples/test_{name}.py"] = _MODULE + tests
    return modules


def _indented_blocks(text: str) -> list[str]:
    prose = re.sub(r"^```.*?^```$", "", text, flags=re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(block) for block in re.findall(r"(?<=\n\n)(?:    .*\n\n?)+", prose)]


def _commands(block: str) -> list[str]:
    """Return the commands of a block, without the comments and explanations that follow them."""
    lines = [re.split(r"  +| # | \[--", line.removeprefix("$ "))[0] for line in block.splitlines() if "..." not in line]
    return [line for line in lines if re.match(r"klamm |curl |python -c |echo .*\| klamm ", line)]


def _indented_script(page_name: str, text: str) -> str:
    lines = []
    for block in _indented_blocks(text):
        commands = [command for command in _commands(block) if not _ONLY_PARSED.search(command)]
        # The `klamm start` lines of a block are alternatives, and the text goes on with the first one.
        starts = [command for command in commands if command.startswith("klamm start")]
        for command in [*reversed(starts), *(command for command in commands if command not in starts)]:
            lines += [*(line for part, line in _BEFORE_COMMAND.items() if part in command), command]
    return "\n".join([_FRESH, _SETUP.get(page_name, ""), *lines]) if lines else ""


def _indented_python(text: str) -> str:
    return "\n".join(block for block in _indented_blocks(text) if block.startswith("from "))


def _command_lines(text: str) -> list[list[str]]:
    """Return the arguments of each `klamm` command of a page, except Kafka's tools and pipelines."""
    fenced = re.findall(r"^```(?:sh|bash)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    lines = [line for block in (*fenced, *_indented_blocks(text)) for line in _commands(block.replace("\\\n", ""))]
    plain = [line for line in lines if line.startswith("klamm ") and not re.search(r"[|<>$&;]", line)]
    return [shlex.split(line)[1:] for line in dict.fromkeys(plain) if not line.startswith("klamm kafka-")]
