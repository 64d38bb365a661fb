"""Settings with values from Kafka's config providers."""

from __future__ import annotations

from pathlib import Path

import pytest

from klamm.launch.settings_sources import read_sources
from klamm.server.config.environment import settings_from
from klamm.server.config.values import ConfigError

CLASSES = "org.apache.kafka.common.config.provider."


def sources(tmp_path: Path, text: str, environ: dict[str, str] | None = None, *override: str) -> dict[str, str]:
    path = tmp_path / "server.properties"
    path.write_text(text)
    found = read_sources(str(path), environ or {}, override)
    given = {p.name: p.value for p in found.properties}
    return given | {v.name: v.value for v in settings_from(found.environ)} | dict(found.overrides)


def test_each_provider(tmp_path: Path) -> None:
    (tmp_path / "secrets").write_text("partitions=7\n")
    (tmp_path / "hours").write_text("5")
    found = sources(
        tmp_path,
        "config.providers=file,directory,env\n"
        f"config.providers.file.class={CLASSES}FileConfigProvider\n"
        f"config.providers.directory.class={CLASSES}DirectoryConfigProvider\n"
        f"config.providers.env.class={CLASSES}EnvVarConfigProvider\n"
        f"num.partitions=${{file:{tmp_path}/secrets:partitions}}\n"
        f"log.retention.hours=${{directory:{tmp_path}:hours}}\n"
        "log.segment.bytes=${env:SIZE}00\n"
        "sasl.server.callback.handler.class=${other:x}\n",
        {
            "SIZE": "12345",
            "SECRET": r"a\b c",
            "KAFKA_BACKGROUND_THREADS": "${env:SIZE}",
            "KAFKA_BROKER_RACK": "${env:SECRET}",
        },
        "num.io.threads=${env:SIZE}",
    )
    assert found["num.partitions"] == "7"
    assert found["log.retention.hours"] == "5"
    assert found["log.segment.bytes"] == "1234500"
    assert found["sasl.server.callback.handler.class"] == "${other:x}"
    assert found["broker.rack"] == r"a\b c"
    assert found["background.threads"] == found["num.io.threads"] == "12345"


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("num.partitions=${file:/no/such:key}", "No such file"),
        ("num.partitions=${env:NOWHERE}", "a value in the config provider env"),
        ("num.partitions=${env:SECRET_X}", "a value in the config provider env"),
        ("config.providers.vault.class=com.example.Vault\nconfig.providers=vault", "config.providers.vault.class"),
        ("num.partitions=${file:broken:key}", "broken: line 1"),
        ("config.providers.env.param.allowlist.pattern=[", "allowlist.pattern: .* a regular expression"),
    ],
)
def test_what_cannot_be_resolved_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str, words: str
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "broken").write_text(r"key=\u12")
    text = (
        f"config.providers=file,env\nconfig.providers.file.class={CLASSES}FileConfigProvider\n"
        f"config.providers.env.class={CLASSES}EnvVarConfigProvider\n"
        "config.providers.env.param.allowlist.pattern=KAFKA_.*\n"
    )
    with pytest.raises(ConfigError, match=words):
        sources(tmp_path, text + line, {"SECRET_X": "1"})


def test_paths_outside_the_allowed_ones_are_refused(tmp_path: Path) -> None:
    text = (
        f"config.providers=file\nconfig.providers.file.class={CLASSES}FileConfigProvider\n"
        f"config.providers.file.param.allowed.paths={tmp_path}/allowed\nnum.partitions=${{file:{tmp_path}/x:y}}"
    )
    with pytest.raises(ConfigError, match=r"allowed\.paths"):
        sources(tmp_path, text)


def test_a_file_that_java_would_refuse(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="line 2"):
        sources(tmp_path, "a=b\nc=\\u12x")
