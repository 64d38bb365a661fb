"""Settings with values from Kafka's config providers."""

from __future__ import annotations

from pathlib import Path

import pytest

from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.server.config.broker_config import parse_overrides
from klamm.server.config.values import ConfigError

CLASSES = "org.apache.kafka.common.config.provider."


def sources(tmp_path: Path, text: str, environ: dict[str, str] | None = None, *override: str) -> dict[str, str]:
    path = tmp_path / "server.properties"
    path.write_text(text)
    spec = ClusterSpec(config_file=str(path), settings=parse_overrides(override), memory=True)
    return dict(plan_cluster(spec, environ or {}).nodes[0].config().static)


@pytest.mark.settings("config.providers")
@pytest.mark.posix("as in Kafka, the colon of a drive ends the path of a config provider")
def test_each_provider(tmp_path: Path) -> None:
    (tmp_path / "secrets").write_text("partitions=7\n")
    (tmp_path / "hours").write_text("5")
    settings = sources(
        tmp_path,
        "config.providers=file,directory,env\n"
        f"config.providers.file.class={CLASSES}FileConfigProvider\n"
        f"config.providers.directory.class={CLASSES}DirectoryConfigProvider\n"
        f"config.providers.env.class={CLASSES}EnvVarConfigProvider\n"
        f"num.partitions=${{file:{tmp_path}/secrets:partitions}}\n"
        f"log.retention.hours=${{directory:{tmp_path}:hours}}\n"
        "log.segment.bytes=${env:SIZE}00\n"
        "sasl.kerberos.service.name=${other:x}\n",
        {
            "SIZE": "12345",
            "SECRET": r"a\b c",
            "KAFKA_BACKGROUND_THREADS": "${env:SIZE}",
            "KAFKA_BROKER_RACK": "${env:SECRET}",
        },
        "num.io.threads=${env:SIZE}",
    )
    assert settings["num.partitions"] == "7"
    assert settings["log.retention.hours"] == "5"
    assert settings["log.segment.bytes"] == "1234500"
    assert settings["sasl.kerberos.service.name"] == "${other:x}"
    assert settings["broker.rack"] == r"a\b c"
    assert settings["background.threads"] == settings["num.io.threads"] == "12345"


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


@pytest.mark.posix("as in Kafka, the colon of a drive ends the path of a config provider")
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
