"""Finds the schema of a key or value in a Schema Registry, and converts it without holding up the event loop.

Confluent's serializers name the schema before the value, or in a header: a zero byte and the id, or the byte 1 and the
GUID. For Protobuf the indexes of the message follow.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar
from urllib.parse import quote
from uuid import UUID

from klamm.http.message import Request
from klamm.kproto.varint import read_varlong, write_varint
from klamm.runtime.steps import waited
from klamm.schemas import kinds
from klamm.schemas.budget import LEVELS_MAX, Budget, TooMuchWorkError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.http.message import Handler
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Work
    from klamm.schemas.values import Codec

R = TypeVar("R")
Headers = Iterable[tuple[str, bytes | None]]
_Texts = tuple[str, str, tuple[tuple[str, str], ...]]
"""The kind and text of a schema, and the names and texts of all that it refers to."""

SMALL_BYTES: Final = 16384
"""Larger values are converted on a thread."""
_QUICK_ITEMS: Final = 1000
"""So are those that turn out to have more items: these take about 3 ms."""
_STEP_ITEMS: Final = 100
_PREFIX_BYTES: Final = {0: 5, 1: 17}
_CACHED_MAX: Final = 500
_CACHED_LENGTH_MAX: Final = 4_000_000


class NoSchemaError(ValueError):
    """The registry does not have what was asked for, or refuses the request with this `status`."""

    def __init__(self, message: str, status: int = 404) -> None:
        super().__init__(message)
        self.status = status


class Schema(NamedTuple):
    """`kind`: AVRO, JSON or PROTOBUF. `context`: the prefix of its subjects, such as `:.team:`; empty by default."""

    id: int
    kind: str
    context: str
    codecs: dict[tuple[int, ...], Codec]

    def form(self, message: str = "") -> Form:
        """With the message of that name, by default the first one. Raises ValueError."""
        named = [indexes for indexes, codec in self.codecs.items() if codec.name == message or not indexes]
        named = named or [indexes for indexes, codec in self.codecs.items() if codec.name.endswith(f".{message}")]
        if not self.codecs or (message and len(named) != 1):
            known = ", ".join(codec.name for codec in self.codecs.values())[:500] or "none"
            raise ValueError(f"schema {self.id} has no message {message[:100] or 'to write'}; it has {known}")
        indexes = named[0] if message else min(self.codecs)
        counted = b"\0" if indexes == (0,) else b"".join(map(write_varint, (len(indexes), *indexes) if indexes else ()))
        return Form(self, self.codecs[indexes], b"\0" + self.id.to_bytes(4, "big") + counted)


class Form(NamedTuple):
    """How a key or value is written: `prefix`, and then the bytes of `codec`. The prefix is empty beside a header."""

    schema: Schema
    codec: Codec
    prefix: bytes

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        """See `Codec`, and call it through `Schemas.convert`."""
        return self.codec.read(data[len(self.prefix) :], is_readable=is_readable)

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        return self.prefix + self.codec.write(value, is_standard=is_standard)


def naming_header(part: str, headers: Headers) -> bytes | None:
    """The header that names the schema of the `key` or the `value`."""
    return dict(headers).get(f"__{part}_schema_id") if headers else None


class Schemas:
    """What a registry has at one moment: ids can get other schemas, so use a `fresh` one for each request.

    `registry` None: there is none. `runtime` None: all work is done at once.
    """

    def __init__(self, registry: Handler | None, runtime: Runtime | None = None) -> None:
        self._registry, self._runtime = registry, runtime
        self._compiled: dict[_Texts, dict[tuple[int, ...], Codec] | str] = {}
        """Codecs, or why there are none. Shared with the fresh ones."""
        self._responses: dict[tuple[str, bytes], tuple[int, Any]] = {}
        self._found: dict[tuple[int, str], Schema] = {}
        self._step_items = 0

    @property
    def has_registry(self) -> bool:
        return self._registry is not None

    def fresh(self) -> Schemas:
        schemas = Schemas(self._registry, self._runtime)
        schemas._compiled = self._compiled
        return schemas

    def of_record(self, topic: str, part: str, data: bytes | None, headers: Headers = ()) -> Work[Form | None]:
        """That of a `key` or `value`; None if it names no schema that exists. Raises ValueError."""
        header = naming_header(part, headers)
        start = header or data
        if self._registry is None or data is None or not start or start[0] > bool(header):
            return None
        if len(start) < (end := _PREFIX_BYTES[start[0]]):
            return None
        try:
            if start[0]:
                first, *_ = yield from self.ask(f"/schemas/guids/{UUID(bytes=start[1:end])}/ids")
                schema = yield from self.with_id(first["id"], f":{first['context']}:")
            else:
                schema = yield from self.with_id(int.from_bytes(start[1:end], "big"), f"{topic}-{part}")
        except NoSchemaError as error:
            if header or error.status != 404:
                raise
            return None  # other data that begins like this, such as a long
        indexes, end = _read_indexes(start, end) if schema.kind == "PROTOBUF" else ((), end)
        if indexes not in schema.codecs:
            raise ValueError(f"schema {schema.id} has no message {list(indexes)}")
        return Form(schema, schema.codecs[indexes], b"" if header else start[:end])

    def with_id(self, schema_id: int, subject: str) -> Work[Schema]:
        """Each context has ids of its own: `subject` names one, or is looked for in all. Raises ValueError."""
        if (schema := self._found.get((schema_id, subject))) is None:
            if self._registry is not None and not 0 <= schema_id < 1 << 31:
                raise NoSchemaError(f"There is no schema with id {schema_id}")
            context = yield from self._context_of(schema_id, subject)
            try:
                content = yield from self.ask(f"/schemas/ids/{schema_id}{_in_context(context, '?')}")
            except NoSchemaError as error:
                raise (
                    NoSchemaError(f"There is no schema with id {schema_id}") if error.status == 404 else error
                ) from None
            codecs = yield from self.codecs_of(content, context)
            schema = self._found[schema_id, subject] = Schema(schema_id, _kind(content), context, codecs)
        return schema

    def of_subject(self, subject: str, version: int | None = None) -> Work[tuple[Schema, int]]:
        """With its version, by default the latest. Raises ValueError."""
        path = f"/subjects/{quote(subject, safe='')}/versions/{'latest' if version is None else version}"
        stored = yield from self.ask(path)
        return (yield from self.with_id(stored["id"], _context(stored["subject"]) or ":.:")), stored["version"]

    def codecs_of(self, content: dict[str, Any], context: str = "") -> Work[dict[tuple[int, ...], Codec]]:
        """For a schema as the registry's API has it. Raises ValueError."""
        referenced: dict[str, str] = {}
        yield from self._resolve(content, context, referenced, set())
        texts = _kind(content), content["schema"], tuple(referenced.items())
        if (codecs := self._compiled.get(texts)) is None:
            try:
                codecs = yield from self.on_thread(lambda: kinds.codecs(*texts))
            except (ValueError, RecursionError) as error:
                codecs = "its types are nested too deeply" if isinstance(error, RecursionError) else str(error)
            self._compiled[texts] = codecs
            while (
                len(self._compiled) > _CACHED_MAX
                or sum(map(_length, self._compiled)) - _length(texts) > _CACHED_LENGTH_MAX
            ):
                del self._compiled[next(iter(self._compiled))]
        if isinstance(codecs, str):
            raise ValueError(f"the schema cannot be used: {codecs}")
        return codecs

    def ask(self, path: str, body: dict[str, Any] | None = None) -> Work[Any]:
        """The response of the registry to a GET, or to a POST of `body`. Raises NoSchemaError."""
        if self._registry is None:
            raise NoSchemaError("the Schema Registry is off; start the broker with --registry or --http", 503)
        key = path, b"" if body is None else json.dumps(body).encode()
        if key not in self._responses:
            target, _, query = path.partition("?")
            request = Request("POST" if key[1] else "GET", target, query, {"content-type": "application/json"}, key[1])
            response = yield from waited(self._registry(request))
            if len(self._responses) >= _CACHED_MAX:
                self._responses.clear()
                self._found.clear()
            try:
                self._responses[key] = response.status, json.loads(response.body)
            except ValueError:
                raise NoSchemaError(
                    f"the Schema Registry responds with status {response.status}, without JSON", 502
                ) from None
        status, content = self._responses[key]
        if status != 200:
            raise NoSchemaError(str(content.get("message") if isinstance(content, dict) else content), status)
        return content

    def convert(self, work: Callable[[], R], size: int, budget: Budget | None = None) -> Work[R]:
        """Run the work of a codec for a value of `size` bytes, by default with a budget of its own.

        The work may be done twice. Raises ValueError.
        """
        budget = budget or Budget(size)
        if self._runtime is None or size > SMALL_BYTES:
            return (yield from self.on_thread(partial(budget.run, work), size))
        if self._step_items >= _STEP_ITEMS:
            self._step_items = 0
            yield
        before = budget.left
        try:
            return budget.run(work, _QUICK_ITEMS)
        except TooMuchWorkError:
            pass
        finally:
            self._step_items += before - budget.left + size // 16
        return (yield from self.on_thread(partial(budget.run, work), size))

    def aside(self, work: Callable[[], R], size: int) -> Work[R]:
        """Do work on a thread, unless it is for a small input."""
        return work() if size <= SMALL_BYTES else (yield from self.on_thread(work, size))

    def on_thread(self, work: Callable[[], R], size: int = 0) -> Work[R]:
        """Large inputs have a thread of their own, so small ones do not wait for them."""
        if self._runtime is None:
            return work()
        result: R = yield self._runtime.in_thread(work, "values" if size <= SMALL_BYTES else "large-values")
        return result

    def _context_of(self, schema_id: int, subject: str) -> Work[str]:
        """The one in which the subject has the id; else another subject of its topic; else the first with the id."""
        if subject.startswith(":."):
            return _context(subject)
        try:
            contexts = [_context(f":{name}:") for name in (yield from self.ask("/contexts"))]
        except NoSchemaError:  # not every registry has them
            return ""
        ranks, of_topic = [(3, "")], f"{subject.rpartition('-')[0]}-"
        for context in contexts if len(contexts) > 1 else ():
            with suppress(NoSchemaError):
                path = f"/schemas/ids/{schema_id}/subjects?deleted=true{_in_context(context, '&')}"
                names = [name.removeprefix(context) for name in (yield from self.ask(path))]
                ranks += [(0 if name == subject else 1 if name.startswith(of_topic) else 2, context) for name in names]
            yield
        return min(ranks)[1]

    def _resolve(self, content: dict[str, Any], context: str, texts: dict[str, str], seen: set[str]) -> Work[None]:
        """Add the texts of the references, each after those that it refers to."""
        for reference in content.get("references") or ():
            if reference["name"] not in seen:
                seen.add(reference["name"])
                subject = (
                    reference["subject"] if reference["subject"].startswith(":.") else context + reference["subject"]
                )
                path = f"/subjects/{quote(subject, safe='')}/versions/{reference['version']}?deleted=true"
                try:
                    other = yield from self.ask(path)
                except NoSchemaError as error:
                    raise ValueError(f"the schema refers to {subject}: {error}") from None
                yield from self._resolve(other, _context(subject), texts, seen)
                texts[reference["name"]] = other["schema"]
                yield


def _kind(content: dict[str, Any]) -> str:
    return str(content.get("schemaType") or "AVRO")


def _length(texts: _Texts) -> int:
    return len(texts[1]) + sum(len(text) for _, text in texts[2])


def _context(subject: str) -> str:
    """The prefix of a subject in a context other than the default one."""
    name = subject[1:].partition(":")[0] if subject.startswith(":.") else "."
    return "" if name == "." else f":{name}:"


def _in_context(context: str, separator: str) -> str:
    return f"{separator}subject={quote(context, safe='')}" if context else ""


def _read_indexes(data: bytes, position: int) -> tuple[tuple[int, ...], int]:
    """Those of a message in its file, and their end. A zero byte is the first message."""
    indexes = []
    try:
        count, position = read_varlong(data, position)
        for _ in range(min(count, LEVELS_MAX)):
            index, position = read_varlong(data, position)
            indexes.append(index)
    except (IndexError, ValueError):
        raise ValueError("the data does not name a message of its Protobuf schema") from None
    return tuple(indexes) if count else (0,), position
