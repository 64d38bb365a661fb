"""On generated trees of .proto files, `klamm schemas register` takes the same files as protoc.

Each copy of a file has a message with a name of its own, which shows the copy that was taken.
"""

from __future__ import annotations

import json
import os
import random
import re
import subprocess
from pathlib import Path

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("protoc")

_FOLDERS = ("app", ".", "vendor", "third party")
_STATEMENTS = (
    'import "{name}";\n',
    'import "{name}";\n',
    "import public '{name}'; ",
    'import"{name}";\n',
    'import /* why */\n  "{name}";\n',
    'import "{start}" "{rest}";\n',
    'message Before{number} {{}} import "{name}";\n',
    '/* used */ import "{name}";\n',
    '/*\nimport "{name}";\n*/\n',
    '// unused; import "{name}";\n',
)


def _write_tree(rng: random.Random, seed: int) -> None:
    """Write `app/main.proto` and files that it may import, some of them in several folders."""
    names = [f"{rng.choice(['', '', 'common/v1/', 'confluent/'])}s{seed}_{index}.proto" for index in range(5)]
    places = [("app", "main.proto", names)]
    for index, name in enumerate(names):
        importable = names if rng.random() < 0.08 else names[index + 1 :]  # the former can make a cycle
        places += [(folder, name, importable) for folder in rng.sample(_FOLDERS, rng.choice([1, 2, 3]))]
    for copy, (folder, name, importable) in enumerate(places):
        text = f'syntax = "proto3";\npackage p{copy};\n'
        for number, other in enumerate(rng.sample(importable, min(len(importable), 2))):
            text += rng.choice(_STATEMENTS).format(name=other, start=other[:3], rest=other[3:], number=number)
        path = Path(folder, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}message Copy{copy} {{}}\n")


def _options(rng: random.Random) -> list[str]:
    folders = [folder for folder in rng.sample(_FOLDERS, rng.choice([0, 0, 1, 2, 4])) if os.path.isdir(folder)]
    if folders and rng.random() < 0.3:
        return [f"--proto_path={os.pathsep.join(folders)}"]
    return [f"-I{folder}" for folder in folders]


def _by_protoc(options: list[str]) -> dict[str, tuple[str, list[str]]] | None:
    """Return each file's copy and imports, or None if protoc refuses the tree."""
    command = ["protoc", *options, "-Iapp", "-I.", "--include_imports", "-oset.bin", "main.proto"]
    if subprocess.run(command, capture_output=True, check=False, timeout=60).returncode:
        return None
    return {
        file.name: (file.message_type[-1].name, sorted(file.dependency))
        for file in FileDescriptorSet.FromString(Path("set.bin").read_bytes()).file
    }


def _by_klamm(options: list[str], url: str, subject: str) -> dict[str, tuple[str, list[str]]] | None:
    done = klamm("schemas", "register", subject, "app/main.proto", "-r", url, *options)
    if done.status or "not found" in done.err:  # a missing file in confluent/ may be built in, so klamm only warns
        return None
    files = {}
    waiting = [{"name": "main.proto", "subject": subject, "version": 1}]
    for each in waiting:
        shown = klamm("schemas", "show", str(each["subject"]), f"--version={each['version']}", "--json", "-r", url)
        stored = json.loads(shown.out)
        imports = sorted(reference["name"] for reference in stored["references"])
        files[str(each["name"])] = (re.findall(r"Copy\d+", stored["schema"])[0], imports)
        waiting += [reference for reference in stored["references"] if reference not in waiting]
    return files


@pytest.mark.parametrize(
    "seeds", [range(15), pytest.param(range(15, 200), marks=pytest.mark.soak("more trees"))], ids=["few", "many"]
)
def test_klamm_takes_the_files_that_protoc_takes(seeds: range, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    differences = {}
    accepted = 0
    with Cluster(registry=True) as cluster:
        for seed in seeds:
            (tmp_path / str(seed)).mkdir()
            monkeypatch.chdir(tmp_path / str(seed))
            rng = random.Random(seed)
            _write_tree(rng, seed)
            options = _options(rng)
            expected, found = _by_protoc(options), _by_klamm(options, cluster.registry_url, f"main-{seed}")
            accepted += expected is not None
            if found != expected:
                differences[seed] = (options, expected, found)
    assert not differences
    assert accepted > len(seeds) / 3
