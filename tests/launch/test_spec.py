"""`ClusterSpec`: its JSON form, the flags that fill it, and what it refuses."""

import json

import pytest

from klamm.cli.main import parser
from klamm.cli.start import read_spec
from klamm.launch.spec import ClusterSpec
from klamm.testing import Cluster

FULL = ClusterSpec(
    brokers=3, controllers=1, restart=True, profile="kafka", config_file="s.properties",
    settings={"num.partitions": "3"}, data_dir="d", memory=True, host="::1", port=0, secure="tls", secure_dir="c",
    registry=True, rest=0, metrics=1, console=2, http=3, console_remote=True, release_version="4.1",
    features={"share.version": 1}, faults=["do=drop"], api_versions="2.8", control="0.0.0.0:4", topics=["t:2"],
    seed="s.toml", http_origins=["http://a:1", "http://b"], http_hosts=["kafka"], groups=["g:share"],
    allow=["reseeding"],
)  # fmt: skip
FLAGS = """--brokers 3 --controllers 1 --restart --profile kafka --config s.properties --override num.partitions=3
--data-dir d --memory --host ::1 --port 0 --secure tls --secure-dir c --registry --rest 0 --metrics 1 --console 2
--http 3 --console-remote --release-version 4.1 --feature share.version=1 --fault do=drop --api-versions 2.8
--control 0.0.0.0:4 --topic t:2 --seed s.toml --http-origin http://a:1 --http-origin http://b --http-host kafka
--allow reseeding
--group g:share"""


def of_flags(*words):
    return read_spec(parser("start").parse_args(["start", *words]))


def test_flags_and_json_fill_every_field():
    without_flag = [name for name, default in ClusterSpec._field_defaults.items() if getattr(FULL, name) is default]
    assert without_flag == ["first_node_id", "listeners", "skip_unsupported"]
    text = json.dumps({name: value for name, value in FULL._asdict().items() if name not in without_flag})
    assert of_flags(*FLAGS.split()) == ClusterSpec.from_json(text) == FULL
    assert of_flags() == ClusterSpec.from_json('{"registry": null}') == ClusterSpec()
    assert FULL.services == {"registry": True, "rest": 0, "metrics": 1, "console": 2, "http": 3}
    assert ClusterSpec().services == {}


def test_flags_override_the_file(tmp_path):
    (tmp_path / "spec.json").write_text('{"brokers": 3, "memory": true, "settings": {"a": 1, "b": true, "c": "x"}}')
    spec = of_flags("s.properties", "--spec", str(tmp_path / "spec.json"), "--brokers", "2", "--override", "c=y")
    settings = {"a": "1", "b": "true", "c": "y"}
    assert spec == ClusterSpec(brokers=2, memory=True, config_file="s.properties", settings=settings)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("[]", "a JSON object"),
        ('{"broker": 3}', "unknown key 'broker'; the keys are brokers, "),
        ('{"brokers": "3"}', "brokers must be an integer"),
        ('{"brokers": true}', "brokers must be an integer"),
        ('{"memory": 1}', "memory must be true or false"),
        ('{"registry": "yes"}', "registry must be true, false or a port"),
        ('{"secure": ["tls"]}', "secure must be a string"),
        ('{"settings": "a=secret"}', "^settings must be a mapping of names to strings, numbers or booleans$"),
        ('{"settings": {"a": null}}', "settings must be a mapping"),
        ('{"features": {"share.version": "1"}}', "features must be a mapping of names to integers"),
        ('{"brokers": 0}', "at least one broker"),
        ('{"controllers": 1}', "--controllers requires --brokers"),
        ('{"restart": true}', "--restart requires --brokers"),
        ('{"profile": "fast"}', "one of kafka, test"),
        ('{"memory": true, "data_dir": "d"}', "--memory cannot be combined with --data-dir"),
        ('{"port": 65536}', "--port: 65536 is not valid"),
        ('{"console_remote": true}', "requires --console or --http"),
        ('{"http_origins": ["http://a"], "control": true}', "--http-origin requires --http or another"),
        ('{"allow": ["order"]}', "'order' is not a kind of finding that can be allowed here"),
        ('{"http_hosts": ["a"]}', "--http-host requires --http or another"),
        ('{"http_hosts": "a", "http": true}', "http_hosts must be a list of strings"),
        ('{"http_origins": ["a:3000"], "http": true}', "--http-origin: 'a:3000' is not valid"),
        ('{"secure": "ssl"}', "--secure: 'ssl' is not valid"),
        ('{"release_version": "5.0"}', "unknown metadata.version 5.0"),
        ('{"features": {"shares": 1}}', "unknown feature shares"),
    ],
)
def test_refused(text, reason):
    with pytest.raises(ValueError, match=reason):
        ClusterSpec.from_json(text).check()


def test_errors_of_the_class_name_its_arguments():
    with pytest.raises(ValueError, match=r"^release_version sets metadata\.version"):
        Cluster(release_version="4.1", features={"metadata.version": 27})
