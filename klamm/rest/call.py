"""One REST request, with helpers that parse its path and body."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, TypeVar

from klamm.client.configs import TOPIC, Setting, describe_configs
from klamm.client.producing import NewRecord, Producer, Results
from klamm.findings import Allowed, Finding, Kind, parse_kinds
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.rest.errors import RestError, topic_not_found
from klamm.rest.schema_values import SchemaValues
from klamm.rest.values import Json, as_object
from klamm.schemas.exact_json import exact_decoder, read_exact
from klamm.server.cluster_client import context_of
from klamm.server.http_services import http_listener
from klamm.server.security.permissions import Operation
from klamm.server.security.topic_access import refused_topics, uncreatable_topics

if TYPE_CHECKING:
    from klamm.client.operation import Operation as ClientOperation
    from klamm.http.message import Request
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas
    from klamm.server.cluster_client import ClusterClient

log = logging.getLogger(__name__)

R = TypeVar("R")

_CREATION_ATTEMPTS: Final = 3
_LOGGED_CHARACTERS: Final = 200
_WARNINGS_MAX: Final = 10
_WARNING_CHARACTERS: Final = 1000
"""These two limits keep a response within what HTTP clients accept as headers."""


class RestCall:
    """One request to the REST API. `path` maps the route's placeholders, such as `topic`, to their values."""

    def __init__(self, request: Request, path: dict[str, str], cluster: ClusterClient, schemas: Schemas) -> None:
        self.request, self.path, self.cluster, self.schemas = request, path, cluster, schemas.fresh()
        self.parameters = request.parameters()
        self._warnings: list[str] = []
        self._has_logged = False

    @property
    def base_url(self) -> str:
        """The scheme and host that the client used for this request."""
        is_encrypted = http_listener(self.cluster.broker.config).security_protocol.endswith("SSL")
        return f"{'https' if is_encrypted else 'http'}://{self.request.headers.get('host', 'localhost')}"

    @property
    def body_type(self) -> str:
        """The media type of the body, without parameters and in lower case."""
        return self.request.headers.get("content-type", "").partition(";")[0].strip().lower()

    def find_topic(self) -> TopicImage | None:
        """Return the topic named in the path, or None if it does not exist."""
        return self.cluster.image.topics.by_name.get(self.path["topic"])

    def topic(self) -> TopicImage:
        """Return the topic named in the path. Raises RestError if it does not exist."""
        topic = self.find_topic()
        if topic is None:
            raise topic_not_found()
        return topic

    def topic_or_new(self) -> Work[TopicImage | None]:
        """Return the topic named in the path, creating it if it is missing and auto-creation is enabled.

        Returns None if the topic still does not exist. Raises RestError if the user is not allowed to create it.
        """
        name, broker, context = self.path["topic"], self.cluster.broker, context_of(self.request)
        # Retry, because the first attempt after a deletion returns before the new topic exists.
        for _ in range(_CREATION_ATTEMPTS):
            if self.find_topic() is not None or not broker.topics.auto_create:
                break
            if uncreatable_topics(broker, context, [name]):
                raise RestError(40301, f"{context.principal} needs permission to CREATE on TOPIC {name}")
            yield from broker.topics.create([name])
        return self.find_topic()

    def configs(self, topic: str) -> Work[list[Setting]]:
        return (yield from self.cluster.run(describe_configs(TOPIC, [topic], with_synonyms=True))).get(topic, [])

    def produce(self, topic: TopicImage, records: list[NewRecord]) -> Work[Results]:
        broker = self.cluster.broker
        producer = Producer(topic.name, broker.entropy.randrange(len(topic.partitions)))
        return self.cluster.run(producer.produce(records, broker.kafka_clock.time_ms()))

    def schema_values(self, topic: str) -> SchemaValues:
        """Return the object that serializes this request's keys and values with their schemas.

        As in the Schema Registry, it may only register schemas if the user has the WRITE permission on the `_schemas`
        topic.
        """
        refused = refused_topics(self.cluster.broker, context_of(self.request), Operation.WRITE, [SCHEMAS_TOPIC])
        return SchemaValues(self.schemas, topic, len(self.request.body), may_register=not refused)

    def aside(self, work: Callable[[], R]) -> Work[R]:
        """Run `work` and return its result. If the request body is large, `work` runs on a worker thread."""
        return self.schemas.aside(work, len(self.request.body))

    def warn(self, text: str) -> None:
        """Add a `Warning` header to the response."""
        if len(self._warnings) < _WARNINGS_MAX and text not in self._warnings:
            self._warnings.append(text)

    @property
    def allows_gaps(self) -> bool:
        """Whether the request has the parameter `allow=incomplete`. Raises RestError for another value."""
        try:
            return bool(parse_kinds(filter(None, [self.parameters.get("allow")]), [Kind.INCOMPLETE]))
        except ValueError as error:
            raise RestError(400, str(error)) from None

    def refuse_gap(self, text: str) -> None:
        """Raise RestError for what a result leaves out. If the request allows that, it only gets a warning."""
        if not self.allows_gaps:
            raise RestError(503, Allowed(syntax="?allow={}").with_way_out(Finding(Kind.INCOMPLETE, text)))
        self.warn(text)

    def run_whole(self, operation: ClientOperation[R], is_enough: Callable[[R], bool] = lambda _: False) -> Work[R]:
        """Run an operation, and refuse an incomplete result unless it `is_enough` for the request."""
        gaps: list[str] = []
        result = yield from self.cluster.warning_to(gaps.append, self.warn).run(operation)
        if gaps and not is_enough(result):
            self.refuse_gap("; ".join(dict.fromkeys(gaps)))
        return result

    def warning_headers(self) -> list[tuple[str, str]]:
        return [("Warning", f"299 klamm {json.dumps(text[:_WARNING_CHARACTERS])}") for text in self._warnings]

    def log_once(self, text: str) -> None:
        """Log the first warning that comes too late for the headers."""
        if not self._has_logged:
            self._has_logged = True
            log.warning("%s %r: %s", self.request.method, self.request.path[:_LOGGED_CHARACTERS], text)

    def number(self, name: str) -> int:
        """Parse a numeric path segment. Raises RestError if it is not a number."""
        text = self.path[name]
        if text.isascii() and text.isdigit() and len(text) < 10:
            return int(text)
        raise RestError(404, f"{text!r} is not a number")

    def body(self) -> Work[Json]:
        """Parse the body as a JSON object. Raises RestError if it is invalid."""
        return self.aside(self._body)

    def _body(self) -> Json:
        text = self._text()
        if not text.strip():
            raise RestError(422, "the request must have a body: a JSON object")
        try:
            tree = read_exact(text)
        except ValueError as error:
            raise RestError(400, f"the body is not valid JSON: {error}") from None
        return as_object(tree, "the body")

    def _text(self) -> str:
        """Decode the body to a string. Raises RestError if it cannot be decoded.

        The encoding is the content type's `charset`. If that is missing or UTF-8, the UTF encoding is detected from the
        bytes.
        """
        body, parameters = self.request.body, self.request.headers.get("content-type", "").split(";")[1:]
        named = dict((part.strip().lower().partition("=")[::2]) for part in parameters).get("charset", "").strip("\"' ")
        charset = named if named not in ("", "utf-8", "utf8") else json.detect_encoding(body)
        try:
            return body.decode(charset)
        except LookupError:
            raise RestError(415, f"there is no charset {named}; expected utf-8 or another one") from None
        except UnicodeError:
            raise RestError(400, f"the body is not {charset}; the content type can name another charset") from None

    def bodies(self) -> Iterator[tuple[Json | RestError, int]]:
        """Yield (object, length) for each JSON value in the body. The values need not be separated by newlines.

        For a value that is not an object, a RestError is yielded in place of the object. A syntax error also yields a
        RestError, and ends the iteration.
        """
        text = self._text()
        decoder, position = exact_decoder(text), 0
        while position < len(text):
            if text[position].isspace():
                position += 1
                continue
            try:
                start, (tree, position) = position, decoder.raw_decode(text, position)
                yield as_object(tree, "a record"), position - start
            except (ValueError, RecursionError) as error:
                yield RestError(400, f"Bad Request: the body is not valid JSON: {error}"), 0
                return
            except RestError as error:
                yield error, 0
