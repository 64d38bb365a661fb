"""Tests that the check of the public surface names each kind of break, and that recording never drops an entry."""

import shutil
from typing import NamedTuple

import pytest

from compat.features.earlier_releases import RELEASES
from compat.features.earlier_releases.surface import entries, go, java, node
from compat.features.earlier_releases.surface.__main__ import check
from compat.features.earlier_releases.surface.reading import RECORDED, read_release, read_tree
from compat.harness.kafka_jars import ROOT

LIST = entries.parse(RECORDED.read_text("utf-8"))


class Break(NamedTuple):
    """What the check must say after `old` has become `new` in the files. Without `old`, `new` is appended."""

    message: str
    files: str
    old: str | None
    new: str


def with_start_option(message, arguments):
    wrapper = f"def add_arguments(parser, first=add_arguments): first(parser); parser.add_argument({arguments})"
    return Break(message, "klamm/cli/start.py", None, wrapper)


NEW_ARGUMENT = ("klamm/control/declarations.py", 'group: str, client_id: str = "*"', "group: str, client: str")
BREAKS = [
    Break("command users list requires is gone", "klamm/cli/main.py", None, "del COMMANDS['users']"),
    with_start_option("command start --memory spellings has lost --mem --memo", "'--memos'"),
    with_start_option("command start requires more than before: --zone", "'--zone', required=True"),
    Break(
        "command kafka-topics options has lost --list", "klamm/cli/kafka_tools/topics.py", None, "del OPTIONS['list']"
    ),
    Break("setting topic segment.jitter.ms is gone", "klamm/**/*.py", '"segment.jitter.ms"', '"segment.spread.ms"'),
    Break("variable KLAMM_COMMAND_CONFIG is gone", "klamm/**/*.py", "KLAMM_COMMAND_CONFIG", "KLAMM_CONFIG"),
    Break("route rest /topics/{} has lost POST", "klamm/rest/api.py", '"POST", "/topics/', '"PUT", "/topics/'),
    Break("route registry /mode is gone", "klamm/registry/operations.py", '"/mode"', '"/modes"'),
    Break("route console /api/acls/delete is gone", "klamm/console/api.py", "acls/delete", "acls/remove"),
    Break("route metrics /metrics/grafana.json is gone", "klamm/metrics/service.py", "/metrics/grafana", "/metrics/x"),
    Break("control expel arguments has lost client_id", *NEW_ARGUMENT),
    Break("control expel requires more than before: client", *NEW_ARGUMENT),
    Break("python klamm.testing.Cluster.expel() takes has lost 2=client_id client_id", *NEW_ARGUMENT),
    Break("python klamm.testing.Cluster.expel() requires more than before: client", *NEW_ARGUMENT),
    Break("control compact result has lost removed_records", "klamm/control/results.py", "removed_records:", "gone:"),
    Break("python klamm.testing.Fault is gone", "klamm/testing/__init__.py", None, "__all__.remove('Fault')"),
    Break("python klamm.kproto.catalog.message_class is gone", "**/*.py", "message_class", "class_of"),
    Break("pytest fixture klamm_cluster is gone", "klamm/testing/plugin.py", None, "del klamm_cluster"),
    Break("pytest option --klamm-strict is gone", "klamm/**/*.py", "--klamm-strict", "--klamm-stern"),
    Break("python -m compat.bench.page is gone", "compat/bench/page.py", '"__main__"', '"other"'),
    Break("logger klamm.server.leaving is gone", "klamm/server/**/*.py", '"klamm.server.leaving"', "__name__"),
    Break("logger klamm.log.dirs.survey is gone", "klamm/log/dirs/scan.py", '"klamm.log.dirs.survey"', "__name__"),
    Break("command acls create --resource-pattern-type accepts has lost", "klamm/cli/**/acls.py", "str.lower", "str"),
    Break("go Cluster.Compact is gone", "clients/go/controls.go", ") Compact(", ") Renamed("),
    Break("node Cluster.compact is gone", "clients/node/index.d.ts", "  compact(", "  renamed("),
    Break("java dev.klamm.Controls.compact(String) is gone", "clients/jvm/**/Controls.java", " compact(", " renamed("),
]


def test_each_kind_of_break_is_named(tmp_path):
    for name in ("klamm", "clients", "compat", "tools"):
        shutil.copytree(ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("node_modules", "target"))
    for each in BREAKS:
        for path in tmp_path.glob(each.files):
            text = path.read_text("utf-8")
            changed = f"{text}\n{each.new}\n" if each.old is None else text.replace(each.old, each.new)
            if changed != text:
                path.write_text(changed, "utf-8")
    current = read_tree(tmp_path, LIST)
    assert not current.failures, "\n".join(current.failures.values())
    found = entries.breaks(LIST, current.surface)
    assert [each.message for each in BREAKS if not any(line.startswith(each.message) for line in found)] == []
    assert len(found) < len(LIST) / 10


def test_the_list_has_the_surface_of_the_newest_release():
    release = read_release(RELEASES[0])
    assert release.failures == {}
    assert len(release.surface) > 4000
    assert entries.breaks(release.surface, LIST) == []


OLD = "command a --to accepts: json text\ncommand a requires: --to\n"


@pytest.mark.parametrize("records", [False, True])
@pytest.mark.parametrize(
    ("current", "message"),
    [
        ("command a requires: --to", "break: command a --to accepts is gone"),
        (OLD.replace("json", "yaml"), "break: command a --to accepts has lost json"),
        (OLD.replace(": --to", ": --to --from"), "break: command a requires more than before: --from"),
    ],
)
def test_a_break_fails_and_is_never_recorded(tmp_path, capsys, current, message, records):
    (path := tmp_path / "list").write_text(OLD)
    assert not check(entries.parse(OLD), entries.parse(current), path, records=records)
    assert f"{message}\nRestore each old form" in capsys.readouterr().out
    assert path.read_text() == OLD


@pytest.mark.parametrize("text", [f"{OLD}command b\n", OLD.replace("text", "text yaml"), OLD.replace(": --to", "")])
def test_an_addition_fails_until_it_is_recorded(tmp_path, capsys, text):
    (path := tmp_path / "list").write_text(OLD)
    current = entries.parse(text)
    assert not check(entries.parse(OLD), current, path, records=False)
    assert "--record" in capsys.readouterr().out and path.read_text() == OLD
    assert check(entries.parse(OLD), current, path, records=True)
    assert entries.parse(path.read_text()) == current
    assert check(current, current, path, records=False)


def test_the_text_form_keeps_every_item():
    surface = {"a": {"two words", "it's", '"x"'}, "b": {'"x"', "List<String>"}, "c": set()}
    assert entries.parse(entries.render(surface)) == surface


JAVA = """package p;
public class A { // public void comment() {
    public enum Kind { ONE, TWO }
    public record Row(String name, Map<String, Long> counts) {}
    public static int run(String topic, int count) { return new Object() { public int inner() {} }; }
    public interface Observer { void see(int count); }
    void hidden() {}
}"""
GO = """package p
type Row struct {
\tID, PID int `json:"id"`
\thidden  int
}
const (
\tOne Kind = "one"
)
func (r *Row) Run(ctx Context, first, last int) (count int, err error) {
}
"""
NODE = """export interface Row {
  id?: number; // other: string;
  send(record: Sent): void;
  run(topic: string, options?: { kind?: "a" | "b" }): Promise<{ count: number }>;
}
export interface Sent {
  key?: string;
}"""

INHERITING = """Result>;
}
export interface Result extends Omit<Base, "other"> {
}
export interface Base {
  count: number;
}"""


@pytest.mark.parametrize(
    ("reader", "source", "old", "new", "is_break"),
    [
        (java, JAVA, "String topic", "String name", False),
        (java, JAVA, "hidden", "other", False),
        (java, JAVA, "inner", "other", False),
        (java, JAVA, "comment", "other", False),
        (java, JAVA, "int count", "long count", True),
        (java, JAVA, "static int", "int", True),
        (java, JAVA, "count) {", "count) throws IOException {", True),
        (java, JAVA, "ONE, TWO", "ONE", True),
        (java, JAVA, "Long> counts", "Long> sums", True),
        (java, JAVA, "public class", "class", True),
        (java, JAVA, "public class", "public final class", True),
        (java, JAVA, "counts)", "counts, int more)", True),
        (java, JAVA, "count);", "count); void hear();", True),
        (java, JAVA, "count);", "count); default void hear() {}", False),
        (java, JAVA, "run(", "run (", False),
        (go, GO, "first, last int", "from int, to int", False),
        (go, GO, "hidden", "other", False),
        (go, GO, "last int", "last, step int", True),
        (go, GO, "count int", "count int64", True),
        (go, GO, "ID, PID", "ID", True),
        (go, GO, "One", "First", True),
        (node, NODE, "topic: string", "name?: string", False),
        (node, NODE, "{ count: number }>;\n}", "Result>;\n}\nexport interface Result {\n count: number;\n}", False),
        (node, NODE, "{ count: number }>;\n}", INHERITING, False),
        (node, NODE, "Row {", "Row\n{", False),
        (node, NODE, "key?: string;", "key?: string; value: string;", True),
        (node, NODE, "key?: string;", "key?: string; value?: string;", False),
        (node, NODE, "id?", "id", True),
        (node, NODE, "options?", "options", True),
        (node, NODE, "kind?", "kind", True),
        (node, NODE, ' | "b"', "", True),
        (node, NODE, "count", "sum", True),
    ],
    ids=lambda value: "" if value in (JAVA, GO, NODE) else None,
)
def test_a_change_of_a_package(reader, source, old, new, is_break):
    assert old in source
    before, after = (dict(reader.entries(text)) for text in (source, source.replace(old, new)))
    assert bool(entries.breaks(before, after)) is is_break
