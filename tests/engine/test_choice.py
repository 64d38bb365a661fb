"""Tests how the Kafka engine's release or installation is selected, and the errors for invalid choices."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from klamm.engine.choice import KafkaChoice, kafka_choice, not_offered
from klamm.engine.installation import Installation
from klamm.engine.releases import version_of
from klamm.engine.runner import KafkaRunner, machine_for
from klamm.launch.runner import NO_LIMIT_S
from klamm.launch.spec import ClusterSpec
from klamm.testing import Cluster

needs_scripts = pytest.mark.posix("its java is a script")


def test_releases():
    assert [version_of(each) for each in ("4.1", "4.1.0", "3.8", "4.12")] == ["4.1.2", "4.1.0", "3.8.0", "4.12.0"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"engine": "redpanda"}, "engine must be klamm, kafka, or a release such as kafka-4.1, not 'redpanda'"),
        ({"engine": "klamm-4.1"}, "engine must be"),
        ({"engine": 4.1}, "engine must be"),
        ({"engine": "kafka-"}, "invalid release of Kafka ''"),
        ({"engine": "kafka-../4.1"}, "invalid release of Kafka '../4.1'"),
        ({"engine": "kafka-2.8"}, "Kafka 2.8 needs ZooKeeper"),
        ({"engine": "kafka", "provider": "docker"}, "provider must be one of auto, jars, containers"),
        ({"engine": "kafka", "kafka_home": ""}, "kafka_home must be the path"),
        ({"engine": "kafka", "kafka_home": "k", "provider": "containers"}, "cannot be combined"),
        ({"provider": "jars"}, "provider requires the engine kafka"),
    ],
)
def test_an_invalid_choice(arguments, message):
    with pytest.raises(ValueError, match=message):
        Cluster(**arguments)


def test_arguments_override_the_defaults():
    defaults = {"engine": "Kafka-4.1", "kafka_home": "k"}
    assert kafka_choice({"engine": "klamm"}, defaults) is None
    assert kafka_choice({"provider": "Containers"}, defaults) == KafkaChoice("4.1", "containers")
    assert kafka_choice({}, {"provider": "jars"}) is None


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"registry": 0}, "registry is not offered"),
        ({"http": 0}, "http is not offered"),
        ({"api_versions": "2.8"}, "api_versions is not offered"),
        ({"settings": {"klamm.lenient": "true"}}, "klamm.lenient is not offered"),
        ({"settings": {"listeners": "SSL://:0"}}, "listeners is not offered"),
        ({"control": 0, "secure": "plain"}, "control is not offered"),
        ({"faults": ["do=drop"], "secure": "mtls"}, "fault rules are not offered"),
        ({"data_dir": "d", "features": {"kraft.version": 1}}, "kraft.version 1 is not offered"),
        ({"settings": {"klamm.lenient": "False"}, "faults": ["do=drop"], "secure": "scram"}, ""),
    ],
)
def test_what_is_not_offered(fields, reason):
    found = not_offered(ClusterSpec(**fields))
    assert reason in found and bool(found) == bool(reason)


@needs_scripts
def test_installations(install, tmp_path):
    home = install("4.1.2")
    assert Installation.at(home).release == Installation.at(home / "libs").release == "4.1.2"
    assert machine_for(KafkaChoice("4.1", home=str(home)), [], []).is_local
    with pytest.raises(ValueError, match=r"has Kafka 4\.1\.2, but the engine is 4\.2"):
        machine_for(KafkaChoice("4.2", home=str(home)), [], [])
    for path, message in ((tmp_path, "is not an installation of Kafka"), (tmp_path / "none", "is not a directory")):
        with pytest.raises(ValueError, match=message):
            Installation.at(path)
    with pytest.raises(ValueError, match=r"Kafka 4\.0\.0 needs Java 17 or later, but .* is Java 8"):
        Installation.at(install("4.0.0", java="1.8.0_402"))


@needs_scripts
def test_without_any_provider_both_reasons_are_named(install, monkeypatch):
    install()
    monkeypatch.setenv("PATH", "")
    with pytest.raises(ValueError, match=r"jars of Kafka 4\.1\.2: mvn is not installed.*cannot run in a container: "):
        machine_for(KafkaChoice("4.1"), [], [])
    with pytest.raises(ValueError, match=r"^Kafka cannot run in a container: "):
        machine_for(KafkaChoice("4.1", "containers"), [], [])


@pytest.mark.parametrize(("start_timeout_s", "limit_s"), [(5, 15), (120, 15), (800, 100), (NO_LIMIT_S, 15)])
def test_a_longer_start_timeout_gives_kafka_longer_to_stop(monkeypatch, start_timeout_s, limit_s):
    wait_for = AsyncMock(side_effect=lambda stopping, _: stopping.close())
    monkeypatch.setattr(asyncio, "wait_for", wait_for)
    runner = object.__new__(KafkaRunner)
    runner.timeout_s = start_timeout_s
    asyncio.run(runner.stop())
    assert wait_for.call_args.args[1] == limit_s
