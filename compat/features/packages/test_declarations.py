"""The packages for Java, Node and Go offer every declared control, cluster option and rule key, with all arguments."""

import re
from collections import defaultdict
from inspect import signature
from pathlib import Path
from typing import get_args

import pytest

from compat.harness.kafka_jars import ROOT
from klamm.control.declarations import CONTROLS, FaultAction, NodeAction
from klamm.control.runner_declarations import RUNNER_CONTROLS
from klamm.faults.rules import KEYS
from klamm.launch.spec import ClusterSpec
from klamm.proxy import secrets

JAVA = ROOT / "clients/jvm/core/src/main/java/dev/klamm"
NODE = ROOT / "clients/node"
GO = ROOT / "clients/go"

JAVA_BUILDERS = {"produce": "Batch", "records": "RecordQuery", "requests": "RequestQuery"}
"""The controls whose arguments come from a builder, with its class."""
CHECKS = {"expect", "wait", "records", "requests"}
"""The controls with which a test states a condition or a filter. `fault` checks too, with each of its actions."""
OTHER_CONTROLS = {
    "add_partitions", "advance", "clear", "compact", "create_topic", "delete_records", "delete_topic", "end_outage",
    "end_transaction", "events", "expel", "expire_sessions", "expire_tokens", "move", "node", "note", "offsets",
    "outage", "produce", "rebalance", "recheck", "recover", "report", "reset", "restore", "rotate_certificates",
    "seek", "settlements", "snapshot",
}  # fmt: skip
"""The controls that only change or describe the cluster."""


def snake_case(name):
    return re.sub("[A-Z]", r"_\g<0>", name).lower()


def typescript_interface(name):
    source = re.sub(r"/\*.*?\*/", "", (NODE / "index.d.ts").read_text(), flags=re.S)
    return re.search(rf"^export interface {name}\b.*?^}}", source, re.M | re.S)[0]


def typescript_members(interface):
    return {snake_case(name) for name in re.findall(r"^  (\w+)[?(]", typescript_interface(interface), re.M)}


def java_controls():
    arguments = defaultdict(set, fault=set())
    source = (JAVA / "Controls.java").read_text() + (JAVA / "Fault.java").read_text()
    for name, rest in re.findall(r'\b(?:call|rows|send)\("(\w+)"([^;]*?)\)(?:[;.)]|, ")', source):
        arguments[name] |= set(re.findall(r'"(\w+)",', rest))
    for name, builder in JAVA_BUILDERS.items():
        assert f'control("{name}", ' in source
        arguments[name] |= set(re.findall(r'\b(?:with|adding)\("(\w+)"', (JAVA / f"{builder}.java").read_text()))
    return arguments


def go_controls():
    arguments = defaultdict(set)
    source = (GO / "controls.go").read_text() + (GO / "records.go").read_text()
    source = re.sub(r"^//.*", "", source, flags=re.M)  # comments have examples
    source = source.replace("c.move(ctx, Args{", 'c.Control(ctx, "move", Args{')
    for name, rest in re.findall(r'\(ctx, (?:c, )?"(\w+)", (Args\{.*?\}|\w+)', source, re.S):
        arguments[name] |= set(re.findall(r'"(\w+)":', rest))
    for function in source.split("\nfunc "):  # some collect their arguments in a variable
        for name in re.findall(r'\(ctx, c, "(\w+)", args\)', function):
            literal = "".join(re.findall(r"args := Args\{.*?\}\n", function, re.S))
            arguments[name] |= {*re.findall(r'"(\w+)":', literal), *re.findall(r'args\["(\w+)"\] =', function)}
    return arguments


def node_controls():
    """The names in each method's TypeScript parameters, and those that index.js gives to positional parameters."""
    arguments = defaultdict(set)
    methods = re.findall(r"^  (\w+)(?:<.*?>)?\((.*?)\): Promise", typescript_interface("Cluster"), re.M | re.S)
    for name, parameters in methods:
        for interface in re.findall(r"(\w+)(?:<\S+>)? &", parameters):
            arguments[snake_case(name)] |= typescript_members(interface)
        for options in re.findall(r"\{(.*?)\}", parameters, re.S):
            arguments[snake_case(name)] |= {snake_case(each) for each in re.findall(r"(\w+)\??:", options)}
    for name, rest in re.findall(r'this\.control\("(\w+)", (\{.*?\}|\w+)', (NODE / "index.js").read_text()):
        arguments[name] |= {snake_case(each) for each in re.findall(r"[{,] (\w+)(?=[:,])", rest)}
    return arguments


@pytest.mark.parametrize("read", [java_controls, node_controls, go_controls])
def test_controls(read):
    offered = {name: arguments for name, arguments in read().items() if name not in RUNNER_CONTROLS}
    assert offered.keys() == CONTROLS.keys()
    declared = {(name, each.name) for name, control in CONTROLS.items() for each in control.parameters}
    differences = declared ^ {(name, argument) for name, arguments in offered.items() for argument in arguments}
    # Every control has a timeout and `allow`, and only packages pass the others.
    undeclared = {
        "timeout",
        "allow",
        "scope",
        "types",
        *(flag for control in CONTROLS.values() for flag in control.flags),
    }
    assert {each for each in differences if each[0] != "fault" and each[1] not in undeclared} == set()


@pytest.mark.parametrize(
    "files", ["jvm/core/src/test/java/dev/klamm/*ChecksTest.java", "node/test/*checks.test.mjs", "go/*checks_test.go"]
)
def test_every_check_has_a_case_in_which_it_fails(files):
    """The cases in those files are named after what they cover, such as "wait.group wait.members" or "fault.hold"."""
    assert CONTROLS.keys() == CHECKS | OTHER_CONTROLS | {"fault"}, "add the new control to CHECKS or OTHER_CONTROLS"
    declared = {f"{name}.{each.name}" for name in CHECKS for each in CONTROLS[name].parameters}
    declared |= {f"fault.{action}" for action in get_args(FaultAction)}
    names = re.findall(r'"((?:\w+\.\w+ ?)+)"', "".join(map(Path.read_text, (ROOT / "clients").glob(files))))
    assert declared - {each for name in names for each in name.split()} == set()


def test_node_actions():
    java = re.search(r"enum NodeAction \{ (.*) \}", (JAVA / "Controls.java").read_text())[1].lower().split(", ")
    node = re.findall(r"\w+", re.search("type NodeAction = (.*);", (NODE / "index.d.ts").read_text())[1])
    go = re.findall(r'(?:c\.node\(ctx, id,|"do":) "(\w+)"', (GO / "controls.go").read_text())
    assert set(java) == set(node) == set(go) == set(get_args(NodeAction))


def test_cluster_options():
    options = set(ClusterSpec._fields) - {"restart"}  # only `klamm start` restarts nodes
    services = re.search(r"enum Service \{\s*(.*?);", (JAVA / "Service.java").read_text())[1].lower().split(", ")
    java = re.findall(r'\b(?:with|adding|merging)\("(\w+)"', (JAVA / "Options.java").read_text())
    assert {*java, *services} == options
    options -= {"first_node_id", "listeners", "skip_unsupported"}  # only Spring's embedded broker needs them
    assert typescript_members("Options") == options | {"start_timeout"}
    go = re.search(r"type Options struct \{.*?\n\}", (GO / "options.go").read_text(), re.S)[0]
    assert set(re.findall(r'json:"(\w+)', go)) == options


def test_commands_hide_the_same_secrets_as_in_python():
    long_words, _, short_words = secrets._WORDS.partition("|(?<![a-z])")  # Go's patterns cannot look behind
    for path in JAVA / "Command.java", NODE / "lib/applications.js", GO / "command.go":
        source = re.sub(r'["`]\s*\+\s*["`]', "", path.read_text())
        assert long_words in source and short_words.partition("(?!")[0] in source, path


def test_default_timeouts():
    defaults = {name: signature(each.method).parameters["timeout"].default for name, each in CONTROLS.items()}
    for path in JAVA / "Controls.java", NODE / "index.js", GO / "controls.go":
        table = re.search(r"(?i)long_?timeouts =\s+(.*)", path.read_text())[1]
        found = {name: int(seconds) for name, seconds in re.findall(r'(\w+)"?[:,] (\d+)', table)}
        assert found == {name: seconds for name, seconds in defaults.items() if seconds}, path


def test_rule_keys():
    java = set(re.findall(r'(?:with\(|\.of\(|", )"(\w+)",', (JAVA / "Rule.java").read_text()))
    assert KEYS - java == {"connection", "name", "seed"}  # these need `Rule.with`
    assert typescript_members("RuleKeys") == KEYS - {"do"}
    go = re.search(r"type Rule struct \{.*?\n\}", (GO / "options.go").read_text(), re.S)[0]
    assert set(re.findall(r'json:"(\w+)', go)) == KEYS - {"ms"}  # `Delay` is a time.Duration
