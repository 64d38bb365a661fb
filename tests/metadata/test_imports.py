"""klamm/metadata has no import cycles, even for types or in functions, and a single node imports little at startup."""

from __future__ import annotations

import ast
import subprocess
import sys
from graphlib import TopologicalSorter
from pathlib import Path

import klamm

PACKAGE = Path(klamm.__file__).parent / "metadata"


def modules() -> dict[str, Path]:
    root = PACKAGE.parent.parent
    return {".".join(path.relative_to(root).with_suffix("").parts): path for path in PACKAGE.rglob("*.py")}


def imports(path: Path) -> set[str]:
    """All names that a module imports, with and without the last part, which may be a module or its content."""
    names = set()
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.ImportFrom) and node.module:
            names |= {node.module, *(f"{node.module}.{alias.name}" for alias in node.names)}
        elif isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
    return names


def test_imports_have_no_circles() -> None:
    known = modules()
    assert "klamm.metadata.raft.core" in known
    graph = {name: (imports(path) & known.keys()) - {name} for name, path in known.items()}
    assert "klamm.metadata.raft.replica" in graph["klamm.metadata.raft.core"]
    TopologicalSorter(graph).prepare()  # raises CycleError with the modules of a circle


def test_a_node_starts_without_the_messages_of_several_replicas() -> None:
    code = "import sys, klamm.server.node; sys.exit('klamm.metadata.raft.messages' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False, cwd=PACKAGE.parent.parent).returncode == 0
