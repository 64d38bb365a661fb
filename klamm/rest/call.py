"""One request to the API."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, TypeVar

from klamm.client.configs import TOPIC, Setting, describe_configs
from klamm.client.producing import NewRecord, Producer, Results
from klamm.registry.records import TOPIC as SCHEMAS
from klamm.rest.errors import RestError, topic_not_found
from klamm.rest.schema_values import SchemaValues
from klamm.rest.values import Json, as_object
from klamm.schemas.exact_json import exact_decoder, read_exact
from klamm.server.cluster_client import context_of
from klamm.server.http_services import http_listener
from klamm.server.security.permissions import Operation
from klamm.server.security.topic_access import refused_topics, uncreatable_topics

if TYPE_CHECKING:
    from klamm.http.message import Request
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas
    from klamm.server.cluster_client import ClusterClient

R = TypeVar("R")

_CREATION_ATTEMPTS: Final = 3


class Call:
    """`path`: the named segments of the path."""

    def __init__(self, request: Request, path: dict[str, str], cluster: ClusterClient, schemas: Schemas) -> None:
        self.request, self.path, self.cluster, self.schemas = request, path, cluster, schemas.fresh()
        self.parameters = request.parameters()

    @property
    def base_url(self) -> str:
        """The address that the client has used."""
        is_encrypted = http_listener(self.cluster.broker.config).security_protocol.endswith("SSL")
        return f"{'https' if is_encrypted else 'http'}://{self.request.headers.get('host', 'localhost')}"

    @property
    def body_type(self) -> str:
        """The media type of the body, without parameters and in lower case."""
        return self.request.headers.get("content-type", "").partition(";")[0].strip().lower()

    def find_topic(self) -> TopicImage | None:
        """The topic in the path."""
        return self.cluster.image.topics.by_name.get(self.path["topic"])

    def topic(self) -> TopicImage:
        """The same for one that must exist. Raises RestError."""
        topic = self.find_topic()
        if topic is None:
            raise topic_not_found()
        return topic

    def topic_or_new(self) -> Work[TopicImage | None]:
        """The same for one that is created if the settings allow it. Raises RestError if the user may not."""
        name, broker, context = self.path["topic"], self.cluster.broker, context_of(self.request)
        # The first attempt after a deletion does not wait for the new topic.
        for _ in range(_CREATION_ATTEMPTS):
            if self.find_topic() is not None or not broker.topics.auto_create:
                break
            if uncreatable_topics(broker, context, [name]):
                raise RestError(40301, f"{context.principal} needs the right to CREATE on TOPIC {name}")
            yield from broker.topics.create([name])
        return self.find_topic()

    def configs(self, topic: str) -> Work[list[Setting]]:
        return (yield from self.cluster.run(describe_configs(TOPIC, [topic], with_synonyms=True))).get(topic, [])

    def produce(self, topic: TopicImage, records: list[NewRecord]) -> Work[Results]:
        broker = self.cluster.broker
        producer = Producer(topic.name, broker.entropy.randrange(len(topic.partitions)))
        return self.cluster.run(producer.produce(records, broker.kafka_clock.time_ms()))

    def schema_values(self, topic: str) -> SchemaValues:
        """Who may register schemas follows the rule of the Schema Registry."""
        refused = refused_topics(self.cluster.broker, context_of(self.request), Operation.WRITE, [SCHEMAS])
        return SchemaValues(self.schemas, topic, len(self.request.body), may_register=not refused)

    def aside(self, work: Callable[[], R]) -> Work[R]:
        """Do work on a thread if the request is long."""
        return self.schemas.aside(work, len(self.request.body))

    def number(self, name: str) -> int:
        """A number in the path. Raises RestError."""
        text = self.path[name]
        if text.isascii() and text.isdigit() and len(text) < 10:
            return int(text)
        raise RestError(404, f"{text!r} is not a number")

    def body(self) -> Work[Json]:
        """Raises RestError."""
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
        """The body in the `charset` of its type, by default UTF-8 or what its first bytes say. Raises RestError."""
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
        """The objects of a stream of JSON with their lengths, with or without line ends. Invalid JSON is the last."""
        text = self._text()
        decoder, at = exact_decoder(text), 0
        while at < len(text):
            if text[at].isspace():
                at += 1
                continue
            try:
                start, (tree, at) = at, decoder.raw_decode(text, at)
                yield as_object(tree, "a record"), at - start
            except (ValueError, RecursionError) as error:
                yield RestError(400, f"Bad Request: the body is not valid JSON: {error}"), 0
                return
            except RestError as error:
                yield error, 0
