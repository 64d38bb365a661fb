"""The Schema Registry as a service of a node."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from klamm.http.client import HttpClient
from klamm.http.message import CloseConnection, Handler, Request, Response, is_lookup, pipeline
from klamm.kproto import errors
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.metadata.controller.config_changes import SET
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.registry.api import RegistryApi, error_response
from klamm.registry.errors import STORE_FAILED
from klamm.registry.forwarding import FORWARDED, HERE, Forwarding
from klamm.registry.operations import OPERATIONS
from klamm.registry.schema_store import SchemaStore
from klamm.runtime.reply import Reply
from klamm.server.http_services import HttpService
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from klamm.server.security.permissions import Operation, Resource, ResourceType
from klamm.server.topic_creation import schemas_topic
from klamm.system.addresses import Address
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.kproto.schema import Message
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.registry.remote_store import RemoteStore
    from klamm.registry.reserved_ids import ReservedIds
    from klamm.runtime.clock import Timer
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.replication.partition import Partition

log = logging.getLogger(__name__)

_RETRY_MS: Final = 1000.0
_EXPECTED_STARTUP_FAILURES: Final = 5
"""How many attempts to create `_schemas` are expected to fail at startup, while other brokers are still registering."""
_RECHECK_MS: Final = 100.0
_FORWARD_MS: Final = 30_000.0


class _SchemasPartition(LocalCoordinatorPartition):
    """The `_schemas` partition, which wakes up delayed fetches after each append.

    Nothing else would wake them, because these appends are not Produce requests.
    """

    def __init__(self, partition: Partition, broker: Broker) -> None:
        super().__init__(partition, broker.kafka_clock)
        self._broker = broker

    def append(self, batch: bytes) -> tuple[int, int]:
        appended = super().append(batch)
        self._broker.clock.call_soon(self._broker.replicas.read_done)
        return appended


class RegistryService(HttpService):
    """The Schema Registry's HTTP service.

    It creates the topic `_schemas`, keeps the topic compacted, and holds the registry's state while this broker leads
    the topic.
    """

    title = "Schema Registry"
    is_for_applications = True
    paths = frozenset({template.split("/")[1] for _, template, _ in OPERATIONS})

    def __init__(
        self,
        broker: Broker,
        network: Network,
        others: Mapping[int, Address],
        own_headers: Mapping[str, str] | None = None,
    ) -> None:
        """Create the service.

        `others` maps broker ids to their registries' addresses. A broker that is not listed is assumed to use the same
        port as this registry. `own_headers` authenticate this node to the other registries.
        """
        self._broker, self._others = broker, others
        self._port = 0
        self._partitions, self._failures = 1, 0
        self._store = SchemaStore(broker.runtime, broker.cluster_id)
        self.reserved_ids = self._store.reserved_ids
        self.pending_count = 0
        """The number of requests in flight."""
        self._remote: RemoteStore | None = None
        client = HttpClient(network, broker.clock, _FORWARD_MS, own_headers)
        forwarding = Forwarding(broker.node_id, self._primary, self._leader_epoch, client, broker.clock)
        self._api = RegistryApi(self._store)
        self._remote_api = self._api
        self._handler = pipeline([forwarding], self._serve)
        self._is_open = self._is_preparing = False
        broker.settings.always_compacted.add(SCHEMAS_TOPIC)
        self._retry: Timer | None = None

    async def open(self) -> None:
        self._is_open = True
        self._prepare_topic()

    def on_listening(self, address: Address) -> None:
        self._port = address.port

    def needs(self, request: Request) -> Sequence[tuple[Operation, Resource]]:
        """Return the permission that a request needs: READ or WRITE on `_schemas`, as for accessing that topic
        directly.
        """
        operation = Operation.WRITE if self._api.changes(request) else Operation.READ
        return ((operation, Resource(ResourceType.TOPIC, SCHEMAS_TOPIC)),)

    def intercept(self, request: Request, following: Handler) -> Response | Reply[Response]:
        """Apply the fault rules. A forwarded request has already passed the rules on the node that received it."""
        if self._broker.runtime.is_isolated and FORWARDED in request.headers:
            raise CloseConnection  # it is from another node
        faults = None if self._broker.policies is None else self._broker.policies.faults
        if faults is None or not faults.registry_rules or FORWARDED in request.headers or is_lookup(request):
            return following(request)
        with importing():
            from klamm.registry.faults import serve_with_faults

        return self._broker.runtime.steps.begin(serve_with_faults(faults, request, following))

    def respond(self, request: Request) -> Response | Reply[Response]:
        if "origin" in request.headers:  # already checked by this node, and it would not match the primary's address
            request = request._replace(
                headers={name: text for name, text in request.headers.items() if name != "origin"}
            )
        response = self._handler(request)
        if isinstance(response, Reply):
            self.pending_count += 1
            response.then(self._responded)
        return response

    def _responded(self, _: object) -> None:
        self.pending_count -= 1

    def can_be_held(self, request: Request) -> bool:
        """Return whether the request waits while the broker pauses client requests.

        A forwarded request does not wait, because the node that first received it has already let it through.
        """
        return FORWARDED not in request.headers

    def used_ids(self) -> ReservedIds | None:
        """Return the ids of all schemas, or None unless this node leads `_schemas` and has loaded it."""
        return self._store.used_ids()

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._retry is None and (delta.topics is not None or delta.configs):
            self._prepare_topic()

    def on_leadership(self, partition: Partition, leads: bool) -> None:
        if partition.topic != SCHEMAS_TOPIC or partition.index != 0:
            return
        if leads:
            partition.when_log_is_complete(
                lambda: self._store.on_leadership(_SchemasPartition(partition, self._broker))
            )
        else:
            self._store.on_resigned()

    def schema_counts(self) -> tuple[dict[str, int], dict[str, int]] | None:
        """Count all versions and soft-deleted versions by schema type.

        Returns None unless this node leads `_schemas`.
        """
        return self._store.schema_counts()

    async def stop(self) -> None:
        self._is_open = False
        if self._retry is not None:
            self._retry.cancel()
        self._store.close()
        if self._remote is not None:
            self._remote.close()

    def _leader_epoch(self) -> int:
        topic = self._broker.metadata.image.topics.by_name.get(SCHEMAS_TOPIC)
        return -1 if topic is None else topic.partitions[0].leader_epoch

    def _primary(self) -> Address | None:
        """Return the registry address of the leader of `_schemas`, or None if there is no leader."""
        image = self._broker.metadata.image
        topic = image.topics.by_name.get(SCHEMAS_TOPIC)
        leader = -1 if topic is None else topic.partitions[0].leader
        if leader == self._broker.node_id:
            return HERE
        if leader in self._others:
            return self._others[leader]
        broker = image.cluster.brokers.get(leader)
        endpoint = None if broker is None else next(iter(broker.listeners.values()), None)
        return None if endpoint is None else Address(endpoint.host, self._port)

    def _serve(self, request: Request) -> Response | Reply[Response]:
        """Serve a request on this node.

        Writes are refused if `_schemas` has records in any partition other than 0, because the registry does not read
        those records and could assign their schema ids again.
        """
        topic = self._broker.metadata.image.topics.by_name.get(SCHEMAS_TOPIC)
        for index in range(1, 0 if topic is None else len(topic.partitions)):
            other = self._broker.log_dirs.get(SCHEMAS_TOPIC, index)
            if other is not None and other.log_end_offset > other.log_start_offset and self._api.changes(request):
                return error_response(
                    STORE_FAILED,
                    f"{SCHEMAS_TOPIC}-{index} has records, but the Schema Registry reads only {SCHEMAS_TOPIC}-0: "
                    "save the records of all partitions, delete the topic, and produce them to a new one with a "
                    "single partition",
                )
        if self._primary() is HERE:
            return self._api(request)
        if self._remote is None:
            with importing():
                from klamm.registry.remote_store import RemoteStore

            self._remote = RemoteStore(self._broker, self._leader_epoch)
            self._remote_api = RegistryApi(self._remote)
        return self._remote_api(request)

    def _prepare_topic(self) -> None:
        """Create `_schemas`, or make it compacted if retention could delete schemas.

        The topic config is changed persistently, so that schemas are also safe when the broker starts without the
        registry.
        """
        self._retry = None
        if self._is_preparing or not self._is_open:
            return
        broker, image = self._broker, self._broker.metadata.image
        topic = image.topics.by_name.get(SCHEMAS_TOPIC)
        request: Message
        if topic is not None and len(topic.partitions) > self._partitions:
            self._partitions = len(topic.partitions)
            log.warning(
                "%s has %d partitions; the Schema Registry uses only the first", SCHEMAS_TOPIC, self._partitions
            )
        if topic is None:
            replicas = broker.config.int("offsets.topic.replication.factor")
            request = CreateTopicsRequest(topics=[schemas_topic(replicas)], timeout_ms=30000)
        elif _may_delete(image.config(TOPIC_RESOURCE, SCHEMAS_TOPIC)):
            log.warning(
                "setting cleanup.policy=compact for the topic %s: retention would delete schemas", SCHEMAS_TOPIC
            )
            row = IncrementalAlterConfigsRequest.AlterConfigsResource
            change = row.AlterableConfig(name="cleanup.policy", config_operation=SET, value="compact")
            resource = row(resource_type=TOPIC_RESOURCE, resource_name=SCHEMAS_TOPIC, configs=[change])
            request = IncrementalAlterConfigsRequest(resources=[resource], validate_only=False)
        else:
            return
        self._is_preparing = True
        broker.controller.send(request).then(self._prepared)

    def _prepared(self, result: Message | Exception) -> None:
        self._is_preparing = False
        reason = str(result)
        if isinstance(result, CreateTopicsResponse | IncrementalAlterConfigsResponse):
            row = result.topics[0] if isinstance(result, CreateTopicsResponse) else result.responses[0]
            is_done = row.error_code in (errors.NONE, errors.TOPIC_ALREADY_EXISTS)
            reason = "" if is_done else row.error_message or errors.info(row.error_code).message
        if not self._is_open:
            return
        if reason:
            self._failures += 1
            level = logging.WARNING if self._failures > _EXPECTED_STARTUP_FAILURES else logging.INFO
            log.log(level, "cannot create the topic %s or make it compacted, retrying: %s", SCHEMAS_TOPIC, reason)
        # Check again even after a success, because the topic may have changed in the meantime.
        self._retry = self._broker.clock.call_later(_RETRY_MS if reason else _RECHECK_MS, self._prepare_topic)


def _may_delete(own: Mapping[str, str]) -> bool:
    """Return whether a topic's config overrides allow retention to delete records.

    Broker defaults are ignored, because they can change.
    """
    is_unlimited = all(int(own.get(name, 0)) < 0 for name in ("retention.ms", "retention.bytes"))
    return "delete" in own.get("cleanup.policy", "delete") and not is_unlimited
