"""klamm and Kafka refuse and serve the same clients, for each security setting in each of its forms."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.features.security.credentials import Credentials
from compat.features.security.restricted import Restricted
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget, ProcessTarget
from klamm.system.properties import escape_for_java


@pytest.mark.parametrize("is_alone", [True, False], ids=["alone", "prefixed"])
@pytest.mark.parametrize(
    "name",
    ["klamm", pytest.param("kafka", marks=[pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn")])],
)
def test_restrictions(name: str, is_alone: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    port = free_port()
    restricted = Restricted(Credentials(tmp_path), port, free_port(), is_alone=is_alone)
    target: ProcessTarget
    if name == "klamm":
        monkeypatch.setenv("KAFKA_OPTS", " ".join(restricted.java_options))
        target = KlammTarget(restricted.settings, directory=tmp_path / name)
    else:
        settings = {key: escape_for_java(value) for key, value in restricted.settings.items()}
        options = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", *restricted.java_options]
        target = KafkaTarget(settings, jvm_options=options, directory=tmp_path / name)
    target.port = port
    with target:
        count, differences = restricted.differences()
    print(f"{name}: {count - len(differences)} of {count} clients as expected")
    assert not differences, "\n".join(differences)
