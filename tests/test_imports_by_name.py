"""The import contracts cannot see a module that is imported by its name, so these tests check such imports.

Some tables import their entries on first use, to keep startup fast. The contracts must hold with those imports too.
"""

import ast
import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from klamm import testing
from klamm.cli import cluster, kafka_tools, log, main
from klamm.control.declarations import CONTROLS
from klamm.coordinators.groups import group_records
from klamm.kproto import catalog
from klamm.server.network.api_table import ROWS

ROOT = Path(__file__).parents[1]
LOADERS = re.compile(
    r"\b(import_module|__import__|import_plugin|module_from_spec|resolve_name|run_module|run_path|pytest_plugins)\b"
)

TABLES = {
    "klamm.cli.main": [
        [f"klamm.cli.{row[0]}" for row in main.COMMANDS.values()],
        [f"{each.__name__}.{name.replace('-', '_')}" for each in (cluster, log) for name in each._COMMANDS],
    ],
    "klamm.cli.kafka_tools": [[f"klamm.cli.kafka_tools.{name}" for name in kafka_tools.TOOLS.values()]],
    "klamm.control.dispatch": [[f"klamm.control.{each.module}" for each in CONTROLS.values()]],
    "klamm.coordinators.groups.group_records": [
        [f"klamm.kproto.formats.{name}" for name in ("group_records", *group_records._MODULES.values())]
    ],
    "klamm.kproto.catalog": [[f"klamm.kproto.{name}" for name in (*catalog._FILES, *catalog.API_MODULES.values())]],
    "klamm.launch.runner": [["klamm.server.node"]],
    "klamm.server.network.routes": [[f"klamm.server.handlers.{row.handler}" for row in ROWS.values()]],
    "klamm.testing": [["klamm.testing.cluster", *testing._ELSEWHERE.values()]],
}
"""For each module, a list for each of its imports by name, with the modules of klamm that this import can load."""
OTHERS = {
    # Optional libraries, and Python's own modules
    "klamm.kproto.compression": 1,
    "klamm.kproto.crc32c_library": 1,
    "klamm.schemas.json_schema.validation": 1,
    "klamm.schemas.protobuf.built_in": 1,
    "klamm.server.security.sasl.kerberos": 1,
    "klamm.testing.client_settings": 3,
    # The compatibility kit, which is outside the package
    "klamm.cli.compat": 1,
    # It loads all modules before pyfakefs hides their files, and uses none of them.
    "klamm.testing.fake_files": 3,
}
"""The number of imports by name that add no dependency between klamm's modules."""


def count_imports_by_name(source):
    """Count the uses of a loader, also under another name."""
    nodes = list(ast.walk(ast.parse(source))) if LOADERS.search(source) else []
    aliases = {node.asname for node in nodes if isinstance(node, ast.alias) and LOADERS.fullmatch(node.name)}
    names = [
        node.id if isinstance(node, ast.Name) else node.attr
        for node in nodes
        if type(node) in (ast.Name, ast.Attribute)
    ]
    return sum(name in aliases or bool(LOADERS.fullmatch(name)) for name in names)


@pytest.mark.parametrize(
    "source", ["importlib.import_module(x)", "__import__('a')", "from importlib import import_module as load\nload(x)"]
)
def test_an_import_by_name_is_found(source):
    assert count_imports_by_name(source) == 1


def test_every_import_by_name_is_listed():
    found = Counter()
    for path in (ROOT / "klamm").rglob("*.py"):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
        found[module] = count_imports_by_name(path.read_text("utf-8"))
    listed = {module: len(tables) for module, tables in TABLES.items()} | OTHERS
    assert dict(+found) == listed, "use an import statement, pass the function in, or list the import in this file"


def add_imports(root, importer, modules):
    path = root / importer.replace(".", "/")
    with (path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).open("a", encoding="utf-8") as file:
        file.writelines(f"import {name}\n" for name in modules)


def lint_imports(root):
    command = [Path(sys.executable).with_name("lint-imports"), "--no-cache"]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, (root, ROOT)))}
    return subprocess.run(command, cwd=root, env=environment, capture_output=True, encoding="utf-8")


@pytest.mark.posix("the environment for Wine lacks the program lint-imports")
def test_the_contracts_hold_with_the_imports_from_tables(tmp_path):
    shutil.copytree(ROOT / "klamm", tmp_path / "klamm", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    for importer, tables in TABLES.items():
        add_imports(tmp_path, importer, [name for table in tables for name in table])
    done = lint_imports(tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr

    # This is a cycle only with the table.
    add_imports(tmp_path, "klamm.control.disruptions.compaction", ["klamm.control.dispatch"])
    assert "no import cycles, also of types BROKEN" in lint_imports(tmp_path).stdout
