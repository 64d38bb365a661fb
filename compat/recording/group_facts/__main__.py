"""`python -m compat.recording.group_facts` writes tests/data/groups/*.jsonl.gz."""

from __future__ import annotations

import gzip
import subprocess
import tempfile
from pathlib import Path

from compat.harness import kafka_jars
from compat.harness.kafka_jars import ROOT, program

HERE = Path(__file__).parent
TARGET = ROOT / "tests" / "data" / "groups"


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="group-facts-") as directory:
        folder = Path(directory)
        classpath = kafka_jars.classpath(kafka_jars.KAFKA, folder)
        sources = [str(HERE / f"{name}.java") for name in ("GroupFacts", "ShareFacts", "StreamsFacts")]
        subprocess.run([program("javac"), "-nowarn", "-d", directory, "-cp", classpath, *sources], check=True)
        patterns = str(HERE / "patterns.txt")
        subprocess.run([program("java"), "-cp", classpath, "GroupFacts", directory, patterns], check=True)
        for name in ("ShareFacts", "StreamsFacts"):
            subprocess.run([program("java"), "-cp", classpath, name, directory], check=True)
        for file in sorted(folder.glob("*.jsonl")):
            (TARGET / f"{file.name}.gz").write_bytes(gzip.compress(file.read_bytes(), mtime=0))


if __name__ == "__main__":
    main()
