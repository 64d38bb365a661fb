"""The programs in `src/` write the corpus of the present release as it is in tests/data."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.recording.release import corpus, record
from klamm.kproto.release import KAFKA_VERSION


@pytest.mark.only_in_all("only a new release of Kafka needs the recorder; tests/ checks klamm against its output")
@pytest.mark.needs("java", "javac", "mvn")
def test_the_present_release_is_recorded_as_before(tmp_path: Path) -> None:
    folder = record.run(KAFKA_VERSION, tmp_path / "corpus")
    assert corpus.version_of(folder) == KAFKA_VERSION
    assert {path.name for path in folder.iterdir()} == {name.partition("/")[0] for name in corpus.names(folder)}
    for name in corpus.names(folder):
        assert (folder / name).read_bytes() == (corpus.TESTS_DATA / name).read_bytes(), name
