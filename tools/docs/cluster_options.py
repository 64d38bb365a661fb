"""Generates docs/reference/cluster-options.md.

The options are the fields of `ClusterSpec` and the arguments of `Cluster`. Their names, types and command-line flags
come from the code, and their descriptions from this file. Generation fails if an option has no description.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Final

from klamm.launch.spec import CONTROL_PORT, DEFAULT_DATA_DIR, DEFAULT_SECURE_DIR, SERVICE_PORTS, ClusterSpec
from klamm.testing import Cluster
from tools.docs.commands import arguments, command_parser, synopsis
from tools.docs.markdown import document, paragraph

_INTRODUCTION: Final = """\
Cluster options describe the cluster to start. The same options are available in several places:

| Where | Example |
| --- | --- |
| [Python](../guides/python.md), as arguments of `Cluster` or the `klamm` marker | `Cluster(brokers=3, registry=True)` |
| the [command line](commands.md#klamm-start) | `klamm start --brokers 3 --registry` |
| JSON, for `klamm start --spec FILE` and [`klamm embed`](../guides/other-languages.md) | \
`{"brokers": 3, "registry": true}` |
| [Java](../guides/java.md) | `new Options().brokers(3).service(Service.REGISTRY)` |
| [Node](../guides/node.md), as the JSON keys in camel case | `start({ brokers: 3, registry: true })` |
| [Go](../guides/go.md) | `klamm.Options{Brokers: 3, Registry: klamm.FreePort}` |

Some defaults differ. `klamm start` uses fixed ports and stores its data on disk. A *test cluster* (`Cluster`,
`klamm embed`, or the Java, Node and Go packages) uses free ports, keeps its data in memory, and ignores `KAFKA_...`
variables and `CLUSTER_ID`.

In JSON, `null` means the default, and an unknown key or a wrong type is an error. Paths are relative to the working
directory. In Python, numbers can also be given as strings. The options for the ready file, logging and
`--stop-on-stdin-close` concern the process rather than the cluster, so they exist only on the command line."""


def _service(name: str, what: str) -> str:
    return f"Runs {what}. Its usual port is {SERVICE_PORTS[name]}."


_SECTION_INTRODUCTIONS: Final = {
    "HTTP services": "Each service takes a port, or 0 for a free port. If you give no port or pass `true`, "
    "`klamm start` uses the service's usual port, and a test cluster uses a free port.",
}
_DESCRIPTIONS: Final = {
    "Nodes": {
        "brokers": "The number of [brokers](../guides/running.md#several-brokers). The default is a single node.",
        "controllers": "The number of dedicated controllers. By default, the brokers are also the controllers.",
        "restart": "Restarts a node that dies. This requires `brokers`, and works only with `klamm start`.",
        "start_timeout": "How long the cluster or one of its nodes may take to start. The default is two minutes. "
        "A longer time also extends the 30 s that a clean stop may take.",
        "process": "`True` runs each node in a child process that exits with the test process. Without `data_dir`, "
        "the data is then in a temporary directory. `False` runs all nodes in the test process, and fails if that is "
        "impossible. By default, klamm uses the test process "
        "[if it can](../reference/python-tests.md#mocks-and-monkey-patching).",
        "host": "The [address to listen on](../guides/running.md#addresses). The default is 127.0.0.1.",
        "port": "The first broker's port, or 0 for free ports. The default is 9092 for `klamm start`, and 0 for a "
        "test cluster.",
        "first_node_id": "The first broker's id. The default is 1. This option, `listeners` and `skip_unsupported` "
        "exist for [`@EmbeddedKafka`](../guides/spring.md), so only JSON and Java's `Options` offer them.",
        "listeners": "Each broker's listeners, instead of `host` and `port`, such as "
        '`["PLAINTEXT://localhost:9092", "PLAINTEXT://localhost:0"]`. Port 0 is a free port. The bootstrap servers are '
        "the first listener of each broker. All brokers need the same listener names, and klamm adds the controller "
        "listener.",
    },
    "Storage": {
        "data_dir": "The [data directory](../guides/running.md#data-directory), which a later cluster can reuse. "
        f"`klamm start` defaults to `log.dirs`, or else `./{DEFAULT_DATA_DIR}`.",
        "memory": "Keeps all data in memory. This is the default for a test cluster without `data_dir`.",
    },
    "Settings": {
        "settings": '[Broker settings](settings.md) under their Kafka names, such as `{"num.partitions": 6}`. They '
        "override the profile, the config file and the environment.",
        "skip_unsupported": "Ignores unknown names in `settings`, with a warning for each. A security class that "
        "klamm lacks is ignored only if `allow`, or a setting of that name, has `missing-protection`. An invalid value "
        "is always an error.",
        "allow": "The [kinds of findings](findings.md) that do not stop the startup, such as `public-passwords`.",
        "config_file": "A `server.properties` file with broker settings.",
        "profile": "The set of default settings: [`test`](test-profile.md) (the default), or `kafka` for Kafka's own "
        "defaults and behaviour.",
        "release_version": "Gives a new cluster the [feature levels](feature-levels.md) of this Kafka release, such "
        'as `"4.1"`.',
        "features": 'Sets individual feature levels for a new cluster, such as `{"share.version": 0}`.',
        "api_versions": "Offers only the API versions of [an older broker]"
        '(../guides/running.md#emulating-an-older-broker), such as `"2.8"` or `"3.9,Fetch=11"`.',
    },
    "Test setup": {
        "topics": '[Topics to create at startup](../guides/test-data.md#topics), such as `["orders:6"]` or '
        '`[{"name": "prices", "config": {"cleanup.policy": "compact"}}]`.',
        "groups": '[Groups to create at startup](../guides/test-data.md#groups), such as `["workers:share"]` or '
        '`[{"name": "workers", "type": "share", "config": {"share.auto.offset.reset": "earliest"}}]`.',
        "seed": "A [seed file](../guides/test-data.md#seed-files) with topics, groups, schemas and records to create "
        "at startup. In Python and JSON, it can also be the file's content.",
        "faults": "[Fault rules](fault-rules.md) that apply from startup, such as "
        '`["api=Produce,nth=2,do=error,error=NOT_ENOUGH_REPLICAS"]`. In Python and JSON, a rule can also be a mapping '
        "of its keys.",
        "control": "Opens a [control port](http-services.md#control-port) for other processes. Pass a port or "
        f'`"host:port"`. If you give no port or pass `true`, `klamm start` uses {CONTROL_PORT} and a test cluster '
        "uses a free port.",
    },
    "Security": {
        "secure": "[Secures the cluster](../guides/security.md#a-secured-broker-for-tests). The value is a "
        'comma-separated list of `tls`, `mtls`, `plain`, `scram`, `oauth`, `iam` and `acl`, such as `"tls,scram"`.',
        "secure_dir": "The directory for the generated certificates. `klamm start` defaults to "
        f"`./{DEFAULT_SECURE_DIR}`.",
    },
    "HTTP services": {
        "registry": _service("registry", "the [Schema Registry](schema-registry.md)"),
        "rest": _service("rest", "the [REST API](rest-api.md)"),
        "metrics": _service("metrics", "the [metrics endpoint](../guides/console.md#metrics)"),
        "console": _service("console", "the [web console](../guides/console.md)"),
        "http": _service("http", "all four [services](http-services.md) on one port"),
        "console_remote": "Allows [access to the console](../guides/console.md#access) from other machines.",
        "http_origins": "Origins that may send [cross-origin requests]"
        '(http-services.md#cross-origin-requests-and-host-names), such as `["http://localhost:3000"]`.',
        "http_hosts": "Additional host names under which browsers may reach the services, such as the name of a "
        "reverse proxy.",
    },
    "Apache Kafka": {
        "engine": '[The server to run](../guides/testing-on-kafka.md): `"klamm"`, `"kafka"`, or a release such as '
        '`"kafka-4.1"`. The default is the value of `pytest --klamm-engine`, or else klamm.',
        "provider": 'Where Kafka comes from: `"containers"`, `"jars"` or `"auto"` (the default).',
        "kafka_home": "An unpacked Kafka distribution, or a directory with Kafka's jars.",
    },
}
"""Section -> option -> description. The order is that of the page."""
_PYTHON_NAMES: Final = {"settings": "config"}
_FLAG_DESTINATIONS: Final = {"settings": "override", "features": "feature"}


def page() -> str:
    return document("Cluster options", "`ClusterSpec` and tools/docs/cluster_options.py", _blocks())


def _blocks() -> Iterator[str]:
    python_arguments = set(inspect.signature(Cluster).parameters)
    flags = {action.dest: synopsis(action) for action in arguments(command_parser("start"))}
    options = {*ClusterSpec._fields, *(python_arguments - set(_PYTHON_NAMES.values()))}
    if mismatched := options ^ {name for section in _DESCRIPTIONS.values() for name in section}:
        raise LookupError(f"add or remove the descriptions of {sorted(mismatched)} in tools/docs/cluster_options.py")
    yield _INTRODUCTION
    for heading, descriptions in _DESCRIPTIONS.items():
        yield f"## {heading}"
        if heading in _SECTION_INTRODUCTIONS:
            yield paragraph(_SECTION_INTRODUCTIONS[heading])
        for name, description in descriptions.items():
            python_name = _PYTHON_NAMES.get(name, name)
            forms = {"Python": f"`{python_name}`"} if python_name in python_arguments else {}
            if name in ClusterSpec._fields:
                if flag := flags.get(_FLAG_DESTINATIONS.get(name, name)):
                    forms["Command line"] = f"`{flag}`"
                forms["JSON"] = f'`"{name}"` ({_json_type(name)})'
            yield f"### {name}"
            yield paragraph(description)
            yield paragraph(" ".join(f"{place}: {form}." for place, form in forms.items()))


def _json_type(name: str) -> str:
    annotation = str(inspect.get_annotations(ClusterSpec)[name])
    if annotation.startswith("Mapping"):
        return "object"
    if annotation.startswith("Sequence"):
        return "list of strings" + " or objects" * ("Mapping" in annotation)
    scalars = {"bool": "boolean", "int": "integer", "str": "string", "Mapping": "object"}
    return " or ".join(json_type for python_type, json_type in scalars.items() if python_type in annotation)
