"""Writes a release's messages into klamm/kproto. In existing messages, only lines whose meaning changed are rewritten.

Docstrings and `encoded` are maintained by hand and are preserved. A renamed field lists its old names in `formerly`,
so that saved JSON still loads.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, TypeAlias

from compat.recording.release.declarations import (
    EMPTY,
    Schema,
    field_line,
    field_of,
    meaning,
    meet,
    message_header,
    parse_line,
    snake_case,
    struct_lines,
    struct_name,
    versions_of,
)
from compat.recording.release.source import Source, import_used, insert_sorted, shared_letters, value_of
from klamm.kproto import schema as language
from klamm.kproto.fields import Field, Range, parse_range

_INDENT: Final = "    "
_ALIKE_LETTERS: Final = 8
Structs: TypeAlias = Mapping[str, list[Schema]]
"""The structs that several fields of a message share, by name."""


def write(root: Path, messages: Iterable[Schema]) -> list[Path]:
    """Bring all messages of a release into a tree; gives the files that changed."""
    catalog = _Catalog(root / "klamm" / "kproto", list(messages))
    modules: dict[Path, _Module] = {}
    for message in catalog.messages:
        path = catalog.file_of(message)
        modules.setdefault(path, _Module(path, message)).merge(message)
    changed = [module.source.path for module in modules.values() if module.source.save()]
    for path in changed:
        import_used(path, language)
    return [*changed, *([catalog.source.path] if catalog.source.save() else [])]


class _Catalog:
    """klamm/kproto/catalog.py: the file of each message. New messages are added to it."""

    def __init__(self, folder: Path, messages: list[Schema]) -> None:
        self.messages = messages
        self.source = Source(folder / "catalog.py")
        self._folder = folder
        files, apis = value_of(self.source, "_FILES"), value_of(self.source, "API_MODULES")
        assert isinstance(files, ast.Dict) and isinstance(apis, ast.Dict)
        self._files = {ast.literal_eval(key): value for key, value in zip(files.keys, files.values, strict=True) if key}
        self._apis = [(ast.literal_eval(key), value) for key, value in zip(apis.keys, apis.values, strict=True) if key]
        self._known = {name: file for file, names in self._files.items() for name in ast.literal_eval(names)}
        self._added: set[str] = set()

    def file_of(self, message: Schema) -> Path:
        """Where a message is declared, or belongs."""
        name = message["name"]
        if message["type"] in ("request", "response"):
            api = name.removesuffix("Request").removesuffix("Response")
            module = dict(self._apis).get(api)
            if module is None and api not in self._added:
                self._added.add(api)
                insert_sorted(self.source, self._apis, api, f'    "{api}": "messages.{snake_case(api)}",')
            file = f"messages.{snake_case(api)}" if module is None else ast.literal_eval(module)
        else:
            file = self._known.get(name) or self._add(message)
        return self._folder / f"{file.replace('.', '/')}.py"

    def _add(self, message: Schema) -> str:
        """List a new message with the known one of its type that is most like it; other data is in state_files."""
        name = message["name"]
        others = [other for other in self.messages if other["type"] == message["type"] and other["name"] in self._known]

        def likeness(other: Schema) -> tuple[bool, int]:
            return other["module"] == message["module"], shared_letters(other["name"], name)

        nearest = max(others, key=likeness, default=None)
        is_alone = nearest is None or (message["type"] == "data" and likeness(nearest)[1] < _ALIKE_LETTERS)
        file = "formats.state_files" if nearest is None or is_alone else self._known[nearest["name"]]
        table = self._files[file]
        assert isinstance(table, ast.Tuple)
        insert_sorted(self.source, [(ast.literal_eval(row), row) for row in table.elts], name, f'        "{name}",')
        return file


class _Module:
    """A module with messages, and the changes that bring it to the schemas of a release."""

    def __init__(self, path: Path, first: Schema) -> None:
        if not path.exists():
            api = first["name"].removesuffix("Request").removesuffix("Response")
            start = f'"""{api} (API {first["apiKey"]})."""'
            path.write_text(f"{start}\n\n{_FUTURE}\n\nfrom klamm.kproto.schema import Message\n", encoding="utf-8")
        self.source = Source(path)
        self._classes = {node.name: node for node in self.source.tree.body if isinstance(node, ast.ClassDef)}
        imports = (node for node in self.source.tree.body if isinstance(node, ast.ImportFrom))
        self._settled = {alias.name for node in imports for alias in node.names}
        """Structs at the top of the module that need no further look."""
        self._released = EMPTY
        """The versions that the message which is being merged had before."""

    def merge(self, message: Schema) -> None:
        """Declare a message as its schema says."""
        shared = {struct["name"]: struct["fields"] for struct in message.get("commonStructs", ())}
        within = parse_range(message["validVersions"])
        header, node = message_header(message), self._classes.get(message["name"])
        if node is None:
            structs = self._new_structs(message["fields"], shared, within)
            self._add_message(message, [*structs, *struct_lines(header, message["fields"], within)])
            return
        self._released = next(parse_range(ast.literal_eval(k.value)) for k in node.keywords if k.arg == "versions")
        if ast.dump(ast.parse(f"{header} pass").body[0], False) != ast.dump(_without_body(node), False):
            self.source.replace_lines(node.lineno, node.body[0].lineno - 1, [header])
        self._merge_struct(node, message["fields"], shared, within, node)

    def _add_message(self, message: Schema, lines: list[str]) -> None:
        """Record types are in the order of their keys, others in that of their names."""
        place = (message.get("apiKey", -1), message["name"])
        before = [node for node in self._classes.values() if (order := _order(node)) and order < place]
        last = before[-1] if before else self.source.tree.body[-1]
        if not before and self._classes:
            self.source.insert(next(iter(self._classes.values())).lineno, [*lines, "", ""])
        else:
            self.source.insert((last.end_lineno or 0) + 1, ["", "", *lines])

    def _merge_struct(
        self, node: ast.ClassDef, fields: list[Schema], shared: Structs, within: Range, top: ast.ClassDef
    ) -> None:
        """`top`: the class of the module that `node` is in; new shared structs come before it."""
        self._merge_fields(node, fields, within)
        nested = {inner.name: inner for inner in node.body if isinstance(inner, ast.ClassDef)}
        for field in fields:
            name, there = struct_name(field), versions_of(field, "versions", within)
            if name is None or there == EMPTY:
                continue
            if name in nested:
                self._merge_struct(nested[name], field.get("fields") or shared[name], shared, there, top)
            elif name in self._classes and name not in self._settled:
                self._settled.add(name)
                struct = self._classes[name]
                self._merge_struct(struct, field.get("fields") or shared[name], shared, there, struct)
            elif name not in self._settled:
                self.source.insert(top.lineno, self._new_structs([field], shared, within))
                if inner := field.get("fields"):
                    lines = struct_lines(f"class {name}(Struct):", inner, there, node.col_offset // 4 + 1)
                    self.source.insert((node.end_lineno or 0) + 1, ["", *lines])

    def _new_structs(self, fields: Iterable[Schema], shared: Structs, within: Range) -> Iterator[str]:
        """The shared structs that these fields need and the module lacks, each after those that it needs."""
        for field in fields:
            name, there = struct_name(field), versions_of(field, "versions", within)
            if name is None or name in self._settled or there == EMPTY:
                continue
            yield from self._new_structs(field.get("fields") or shared[name], shared, there)
            if not field.get("fields") and name not in self._settled and name not in self._classes:
                self._settled.add(name)
                yield from (*struct_lines(f"class {name}(Struct):", shared[name], there), "", "")

    def _merge_fields(self, node: ast.ClassDef, fields: list[Schema], within: Range) -> None:
        """Put the fields in the order of the schema, and write those again that have another meaning."""
        old = {ast.unparse(line.target): line for line in node.body if isinstance(line, ast.AnnAssign)}
        indent = _INDENT * (node.col_offset // 4 + 1)
        written: list[str] = []
        former_names = _former_names(old.values(), fields, within, meet(self._released, within))
        for field in fields:
            name, fresh = snake_case(field["name"]), field_line(field, within)
            line, formerly = old.get(name), former_names.get(name, {})
            if line is not None and (
                versions_of(field, "versions", within) == EMPTY
                or (meaning(line, within), field_of(line).formerly) == (meaning(parse_line(fresh), within), formerly)
            ):
                written += self.source.lines(line.lineno, line.end_lineno or line.lineno)
            else:
                kept = {"encoded": line is not None and field_of(line).encoded, "formerly": formerly}
                written.append(indent + field_line(field, within, **{key: kept[key] for key in kept if kept[key]}))
        if not old:
            if written:
                self.source.insert((node.body[0].end_lineno or 0) + 1, ["", *written])
            return
        first, last = min(line.lineno for line in old.values()), max(line.end_lineno or 0 for line in old.values())
        if written != self.source.lines(first, last):
            self.source.replace_lines(first, last, written)


_FUTURE: Final = "from __future__ import annotations"


def _without_body(node: ast.ClassDef) -> ast.ClassDef:
    return ast.ClassDef(node.name, node.bases, node.keywords, [ast.Pass()], [])


def _order(node: ast.ClassDef) -> tuple[int, str] | None:
    """The place of a message among others; None for a struct."""
    if ast.unparse(node.bases[0]) != "Message":
        return None
    keys = [ast.literal_eval(keyword.value) for keyword in node.keywords if keyword.arg == "key"]
    return (keys[0] if keys else -1), node.name


def _former_names(
    lines: Iterable[ast.AnnAssign], fields: list[Schema], within: Range, released: Range
) -> dict[str, dict[str, str]]:
    """`formerly` for the fields that have or had another name in one of the `released` versions.

    The bytes of a released version never change, so a field is known by its place in them, whatever its name.
    """
    old = [field_of(line) for line in lines]
    new = [field_of(parse_line(field_line(field, within))) for field in fields]
    versions: dict[tuple[str, str], list[int]] = {}
    for version in range(released[0], released[1] + 1):
        before, now = _places(old, version), _places(new, version)
        if sum(place >= 0 for place in before) != sum(place >= 0 for place in now):
            continue  # Kafka has not released this version as stable, and has changed it
        for place in before.keys() & now.keys():
            ranges = ((name, parse_range(text)) for name, text in before[place].formerly.items())
            for name in (*(name for name, (low, high) in ranges if low <= version <= high), before[place].name):
                if name not in (field.name for field in now.values()):
                    versions.setdefault((now[place].name, name), []).append(version)
    names: dict[str, dict[str, str]] = {}
    for (name, former), (first, *later) in versions.items():
        names.setdefault(name, {})[former] = f"{first}-{later[-1]}" if later else str(first)
    return names


def _places(fields: list[Field], version: int) -> dict[int, Field]:
    """The fields of a version by their position; tagged ones by -1 - tag."""
    present = [field for field in fields if field.exists_in(version)]
    tagged = {-1 - field.tag: field for field in present if field.tagged_in(version)}
    return dict(enumerate(field for field in present if not field.tagged_in(version))) | tagged
