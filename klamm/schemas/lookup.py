"""Looks up the schema of a key or value in a Schema Registry, and converts values without blocking the event loop."""

from __future__ import annotations

import json
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar
from urllib.parse import quote

from klamm.http.message import Request
from klamm.kproto.errors import ProtocolError
from klamm.kproto.varint import read_varlong, write_varint
from klamm.runtime.steps import waited
from klamm.schemas import kinds
from klamm.schemas.budget import LEVELS_MAX, Budget, TooMuchWorkError
from klamm.schemas.exact_json import write_exact
from klamm.schemas.subjects import context_prefix
from klamm.schemas.wire_prefix import id_prefix, prefix_length, read_header, read_id
from klamm.schemas.wire_prefix import naming_header as naming_header
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.http.message import Handler
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Work
    from klamm.schemas.values import Codec

R = TypeVar("R")
Headers = Iterable[tuple[str, bytes | None]]
_Texts = tuple[str, str, tuple[tuple[str, str], ...]]
"""A cache key: a schema's type and text, and the names and texts of all its references."""

NO_ID: Final = -1
"""The id of a schema that comes from a file, and is in no registry."""
SMALL_BYTES: Final = 16384
"""The maximum size of a value that is converted on the event loop. Larger values are converted on a worker thread."""
_QUICK_ITEMS: Final = 1000
"""The maximum number of items in a value that is converted on the event loop. Converting this many takes about 3 ms.

A value that turns out to have more items is converted on a worker thread.
"""
_STEP_ITEMS: Final = 100
_BYTES_PER_ITEM: Final = 16
"""How many bytes of input count as much work as one item of the budget."""
_CACHED_MAX: Final = 500
_NO_SUBJECT_RANK: Final = 3
"""Worse than any result of `_subject_rank`."""
_CACHED_LENGTH_MAX: Final = 4_000_000
_PAGE_MIN: Final = 10
"""A shorter list is complete. A registry does not say whether more follows, and its page size is a setting."""


def is_failure(status: int) -> bool:
    """Return whether a registry's HTTP status says nothing about the request, so that a retry may succeed."""
    return status in (408, 429) or status >= 500


class NoSchemaError(ValueError):
    """The registry does not have the requested item, or has rejected the request. `status` is the HTTP status."""

    def __init__(self, message: str, status: int = 404) -> None:
        super().__init__(message)
        self.status = status


class DeniedError(ProtocolError):
    """The registry does not let this user make the request."""


class _UnknownPathError(NoSchemaError):
    """The response has status 404 and no JSON, so it may come from a web server in front of the registry."""


@contextmanager
def optional_lookup() -> Iterator[None]:
    """Skip the rest of a block if the registry lacks or denies something. A failure of the registry is still raised."""
    try:
        yield
    except (DeniedError, _UnknownPathError):
        pass
    except ValueError as error:
        if isinstance(error, NoSchemaError) and is_failure(error.status):
            raise


class Schema(NamedTuple):
    """A registered schema with its codecs.

    `kind` is AVRO, JSON or PROTOBUF. `context` is the schema's registry context in the form of a subject prefix, such
    as `:.team:`, or "" for the default context.
    """

    id: int
    kind: str
    context: str
    codecs: dict[tuple[int, ...], Codec]

    def form(self, message: str = "") -> Form:
        """Return the `Form` for writing the named Protobuf message, by default the first one. Raises ValueError."""
        matching = self.messages_named(message)
        if not self.codecs or (message and len(matching) != 1):
            known = ", ".join(codec.name for codec in self.codecs.values())[:500] or "none"
            raise ValueError(f"schema {self.id} has no message {message[:100] or 'to write'}; it has {known}")
        indexes = matching[0] if message else min(self.codecs)
        prefix = id_prefix(self.id) + _encoded_indexes(indexes)
        return Form(self, self.codecs[indexes], prefix)

    def messages_named(self, name: str) -> list[tuple[int, ...]]:
        """Return the indexes of the messages with this full name, or else of those whose name ends with it.

        The single codec of an Avro or JSON schema has no indexes, and matches any name.
        """
        exact = [indexes for indexes, codec in self.codecs.items() if codec.name == name or not indexes]
        if exact:
            return exact
        return [indexes for indexes, codec in self.codecs.items() if codec.name.endswith(f".{name}")]


def _encoded_indexes(indexes: tuple[int, ...]) -> bytes:
    """Encode a Protobuf message's indexes, which follow the schema id in Confluent's wire format."""
    if not indexes:
        return b""
    if indexes == (0,):  # the first message has a short form
        return b"\0"
    return b"".join(write_varint(number) for number in (len(indexes), *indexes))


class Form(NamedTuple):
    """The wire format of a key or value: `prefix`, followed by the bytes from `codec`.

    The prefix is empty if a header identifies the schema, or if nothing does.
    """

    schema: Schema
    codec: Codec
    prefix: bytes

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        """Deserialize a value; see `Codec.read`. Must be called through `Schemas.convert`."""
        return self.codec.read(data[len(self.prefix) :], is_readable=is_readable)

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        return self.prefix + self.codec.write(value, is_standard=is_standard)

    def write_passed(self, value: Any) -> tuple[bytes, str]:
        data, doubt = self.codec.write_passed(value)
        return self.prefix + data, doubt

    def matches(self, data: bytes, wanted: Any) -> bool:
        return self.codec.matches(data[len(self.prefix) :], wanted)

    def decodes_to(self, data: bytes, text: str) -> bool:
        """Return whether `data` deserializes to `text`, which is JSON from `write_exact`.

        If it does, callers can send `data` unchanged instead of serializing `text`. That preserves the order of map
        entries, and fields that the schema lacks. Raises ValueError like `read`.
        """
        return data.startswith(self.prefix) and write_exact(self.read(data, is_readable=True)) == text


class Schemas:
    """A caching Schema Registry client.

    Call `fresh` to get a new client for each request, because a cached id can be reassigned to another schema.

    `registry` is None if no registry runs. If `runtime` is None, all work runs synchronously on the calling thread.
    """

    def __init__(self, registry: Handler | None, runtime: Runtime | None = None) -> None:
        self._registry, self._runtime = registry, runtime
        self._compiled: dict[_Texts, dict[tuple[int, ...], Codec] | str] = {}
        """A cache with each schema's compiled codecs, or the error message if compiling failed.

        The clients that `fresh` returns share this cache.
        """
        self._responses: dict[tuple[str, bytes], tuple[int, Any]] = {}
        self._found: dict[tuple[int, str], Schema] = {}
        self.chosen_forms: dict[Hashable, Form] = {}
        """A cache of `record_values.find_form`. It is cleared with the responses that it depends on."""
        self._last_forms: dict[tuple[str, str], Form] = {}
        """The form that the last schema id prefix has named, by topic and part. The next one is usually the same."""
        self._guids: dict[object, tuple[int, str]] = {}
        self._fingerprints: dict[tuple[int, str, bool], str] = {}
        self._step_items = 0
        self.plain_forms: Mapping[str, Form] = {}
        """For "key" and "value", the form of Protobuf data that has no schema id."""

    @property
    def has_registry(self) -> bool:
        return self._registry is not None

    def fresh(self) -> Schemas:
        """Return a client with an empty response cache. Compiled codecs remain shared."""
        schemas = Schemas(self._registry, self._runtime)
        schemas._compiled, schemas.plain_forms = self._compiled, self.plain_forms
        return schemas

    def forget_responses(self) -> None:
        """Forget what any registration can change, such as lists and unknown ids. Keep the schemas of known ids."""
        self._responses.clear()
        self.chosen_forms.clear()

    def of_record(self, topic: str, part: str, data: bytes | None, headers: Headers = ()) -> Work[Form | None]:
        """Return the `Form` of a record's key or value, or None if it has no known schema id. Raises ValueError."""
        header = naming_header(part, headers)
        start = header or data
        if part in self.plain_forms and data is not None:
            has_id = bool(header) or data.startswith(b"\0")  # no Protobuf message begins with a zero byte
            if not has_id or self._registry is None:
                return self.plain_forms[part]
        if self._registry is None or data is None or not start:
            return None
        if not header and (last := self._last_forms.get((topic, part))) and data.startswith(last.prefix):
            return last
        name = read_header(header) if header else read_id(data)
        if name is None:
            return None
        end = prefix_length(name)
        try:
            if isinstance(name, int):
                schema = yield from self.with_id(name, f"{topic}-{part}")
            else:
                if name not in self._guids:
                    first, *_ = yield from self.ask(f"/schemas/guids/{name}/ids")
                    self._guids[name] = first["id"], f":{first['context']}:"
                schema = yield from self.with_id(*self._guids[name])
        except NoSchemaError as error:
            if header or error.status != 404:
                raise
            return None  # data that only looks like a schema id, such as a long
        indexes: tuple[int, ...] = ()
        if schema.kind == "PROTOBUF":
            indexes, end = _read_indexes(start, end)
        if indexes not in schema.codecs:
            raise ValueError(f"schema {schema.id} has no message {list(indexes)}")
        form = Form(schema, schema.codecs[indexes], b"" if header else start[:end])
        if not header:
            self._last_forms[topic, part] = form
        return form

    def with_id(self, schema_id: int, subject: str) -> Work[Schema]:
        """Fetch a schema by id. Raises ValueError.

        Each context has its own ids, so `subject` is used to choose the context (see `_context_of`).
        """
        if (schema := self._found.get((schema_id, subject))) is None:
            if self._registry is not None and not 0 <= schema_id < 1 << 31:
                raise NoSchemaError(f"There is no schema with id {schema_id}")
            context = yield from self._context_of(schema_id, subject)
            try:
                content = yield from self.ask(f"/schemas/ids/{schema_id}{_in_context(context, '?')}")
            except NoSchemaError as error:
                if error.status == 404:
                    raise NoSchemaError(f"There is no schema with id {schema_id}") from None
                raise
            codecs = yield from self.codecs_of(content, context)
            if len(self._found) >= _CACHED_MAX:
                self._found.clear()
                self._last_forms.clear()
                self.chosen_forms.clear()
            schema = self._found[schema_id, subject] = Schema(schema_id, _kind(content), context, codecs)
        return schema

    def of_subject(self, subject: str, version: int | None = None) -> Work[tuple[Schema, int]]:
        """Return a subject's schema and version number, by default the latest. Raises ValueError."""
        path = f"/subjects/{quote(subject, safe='')}/versions/{'latest' if version is None else version}"
        stored = yield from self.ask(path)
        context = context_prefix(stored["subject"]) or ":.:"  # the default context
        schema = yield from self.with_id(stored["id"], context)
        return schema, stored["version"]

    def codecs_of(self, content: dict[str, Any], context: str = "") -> Work[dict[tuple[int, ...], Codec]]:
        """Compile a schema, given as the registry's JSON representation, with its references. Raises ValueError."""
        referenced = yield from self._referenced(content, context)
        texts = _kind(content), content["schema"], tuple(referenced.items())
        if (codecs := self._compiled.get(texts)) is None:
            try:
                codecs = yield from self.on_thread(lambda: kinds.codecs(*texts))
            except (ValueError, RecursionError) as error:
                codecs = "its types are nested too deeply" if isinstance(error, RecursionError) else str(error)
            self._compiled[texts] = codecs
            length_max = _CACHED_LENGTH_MAX + _length(texts)  # the new schema always fits
            while len(self._compiled) > _CACHED_MAX or sum(map(_length, self._compiled)) > length_max:
                oldest = next(iter(self._compiled))
                del self._compiled[oldest]
        if isinstance(codecs, str):
            raise ValueError(f"the schema cannot be used: {codecs}")
        return codecs

    def fingerprint(
        self, schema_id: int, context: str, content: dict[str, Any] | None = None, *, is_normal: bool = False
    ) -> Work[str]:
        """Return a schema's fingerprint, and fetch its `content` unless that is given. Raises ValueError.

        `is_normal` selects the hash of the normalized schema, which is "" for all but Protobuf.
        """
        key = schema_id, context, is_normal
        if key not in self._fingerprints:
            from klamm.schemas.fingerprints import fingerprint_of, normal_fingerprint_of

            content = content or (yield from self.ask(f"/schemas/ids/{schema_id}{_in_context(context, '?')}"))
            referenced = yield from self._referenced(content, context)
            texts = [content["schema"], *referenced.values()]
            if not is_normal:
                digest = yield from self.aside(partial(fingerprint_of, _kind(content), texts), sum(map(len, texts)))
            elif _kind(content) == "PROTOBUF":
                digest = yield from self.on_thread(partial(normal_fingerprint_of, content["schema"], referenced))
            else:
                digest = ""
            self._fingerprints[key] = digest
        return self._fingerprints[key]

    def ask(self, path: str, body: dict[str, Any] | None = None, method: str = "") -> Work[Any]:
        """Send the registry a request, by default a GET or with `body` a POST, and return the response's JSON.

        A list has all its pages. Responses are cached, so use a `fresh` client to change something. Raises
        NoSchemaError.
        """
        content = page = yield from self._ask_once(path, body, method)
        if body is not None or method or not isinstance(content, list) or len(content) < _PAGE_MIN:
            return content
        items, offset, count = {repr(each): each for each in page}, len(page), 0
        # A registry without pages ignores the offset, and sends its list again, perhaps changed or in another order.
        while len(page) >= _PAGE_MIN and len(items) > count:
            page = yield from self._ask_once(f"{path}{'&' if '?' in path else '?'}offset={offset}", None, "")
            offset, count = offset + len(page), len(items)
            items |= {repr(each): each for each in page}
        return list(items.values())

    def _ask_once(self, path: str, body: dict[str, Any] | None, method: str) -> Work[Any]:
        if self._registry is None:
            raise NoSchemaError("the Schema Registry is off; start the broker with --registry or --http", 503)
        payload = b"" if body is None else json.dumps(body).encode()
        key = path, payload
        if key not in self._responses:
            target, _, query = path.partition("?")
            method = method or ("POST" if payload else "GET")
            request = Request(method, target, query, {"content-type": "application/json"}, payload)
            response = yield from waited(self._registry(request))
            if len(self._responses) >= _CACHED_MAX:
                self.forget_responses()
            try:
                self._responses[key] = response.status, json.loads(response.body)
            except ValueError:
                kind = _UnknownPathError if response.status == 404 else NoSchemaError
                raise kind(f"the Schema Registry responds with status {response.status}, without JSON", 502) from None
        status, content = self._responses[key]
        if status != 200:
            raise NoSchemaError(str(content.get("message") if isinstance(content, dict) else content), status)
        return content

    def convert(self, work: Callable[[], R], size: int, budget: Budget | None = None) -> Work[R]:
        """Run `work`, which serializes or deserializes a value of `size` bytes, and return its result.

        Raises ValueError. `budget` limits the work, and defaults to a new `Budget`. Small values are first tried on the
        event loop, and are converted again on a worker thread if they are too expensive. So `work` may be called twice.
        """
        budget = budget or Budget(size)
        if self._runtime is None:
            return budget.run(work)
        if size > SMALL_BYTES:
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
            used_items = before - budget.left
            self._step_items += used_items + size // _BYTES_PER_ITEM
        return (yield from self.on_thread(partial(budget.run, work), size))

    def aside(self, work: Callable[[], R], size: int) -> Work[R]:
        """Run `work` on a worker thread, or directly if the input is small."""
        return work() if size <= SMALL_BYTES else (yield from self.on_thread(work, size))

    def on_thread(self, work: Callable[[], R], size: int = 0) -> Work[R]:
        """Run `work` on a worker thread. Large inputs use a separate thread, so that they do not delay small ones."""
        if self._runtime is None:
            return work()
        result: R = yield self._runtime.in_thread(work, "values" if size <= SMALL_BYTES else "large-values")
        return result

    def _context_of(self, schema_id: int, subject: str) -> Work[str]:
        """Choose the context in which to resolve a schema id.

        A qualified `subject` names its context. For an unqualified subject, the order of preference is:

        - a context in which `subject` has the id;
        - a context in which another subject of the same topic has the id;
        - the first context that has the id at all.
        """
        if subject.startswith(":."):
            return context_prefix(subject)
        contexts = []
        with optional_lookup():  # not every registry supports contexts
            contexts = [context_prefix(f":{name}:") for name in (yield from self.ask("/contexts"))]
        if len(contexts) <= 1:
            return ""
        ranks = [(_NO_SUBJECT_RANK, "")]
        for context in contexts:
            with optional_lookup():
                path = f"/schemas/ids/{schema_id}/subjects?deleted=true{_in_context(context, '&')}"
                names = [name.removeprefix(context) for name in (yield from self.ask(path))]
                ranks += [(_subject_rank(name, subject), context) for name in names]
            yield
        _, best = min(ranks)
        return best

    def _referenced(self, content: dict[str, Any], context: str) -> Work[dict[str, str]]:
        """Return the texts of all transitive references by name, in dependency order.

        This uses a stack instead of recursion, because a chain of references can exceed Python's recursion limit.
        """
        texts: dict[str, str] = {}
        seen: set[str] = set()
        stack = [("", "", iter(content.get("references") or ()), context)]
        while True:
            name, text, references, context = stack[-1]
            reference = next((each for each in references if each["name"] not in seen), None)
            if reference is None:
                stack.pop()
                if not stack:
                    return texts
                texts[name] = text
                yield
                continue
            seen.add(reference["name"])
            subject = reference["subject"] if reference["subject"].startswith(":.") else context + reference["subject"]
            path = f"/subjects/{quote(subject, safe='')}/versions/{reference['version']}?deleted=true"
            try:
                other = yield from self.ask(path)
            except NoSchemaError as error:
                if is_failure(error.status):
                    raise
                raise ValueError(f"the schema refers to {subject}: {error}") from None
            inner = iter(other.get("references") or ())
            stack.append((reference["name"], other["schema"], inner, context_prefix(subject)))


def _kind(content: dict[str, Any]) -> str:
    return str(content.get("schemaType") or "AVRO")


def _length(texts: _Texts) -> int:
    _, text, references = texts
    return len(text) + sum(len(referenced) for _, referenced in references)


def _subject_rank(name: str, wanted: str) -> int:
    """Rank a subject: the wanted one comes first, then those of the same topic, then all others."""
    if name == wanted:
        return 0
    topic, _, _ = wanted.rpartition("-")
    return 1 if name.startswith(f"{topic}-") else 2


def _in_context(context: str, separator: str) -> str:
    return f"{separator}subject={quote(context, safe='')}" if context else ""


def _read_indexes(data: bytes, position: int) -> tuple[tuple[int, ...], int]:
    """Read the Protobuf message indexes at `position`. Return them, and the position after them.

    A single zero byte is the short form for the schema's first message.
    """
    indexes = []
    try:
        count, position = read_varlong(data, position)
        for _ in range(min(count, LEVELS_MAX)):
            index, position = read_varlong(data, position)
            indexes.append(index)
    except (IndexError, ValueError):
        raise ValueError("the data does not name a message of its Protobuf schema") from None
    if count == 0:
        return (0,), position
    return tuple(indexes), position
