"""Runs one test case on one broker: manages the connection, records the responses, and provides setup helpers.

Each tested request becomes a `Step`, which holds the normalized response or says how the connection was closed. Setup
requests are not recorded and must succeed. A `Plan` selects the API versions, from those that both brokers support.

If the kit did not start the server, `compat.kit.guard` blocks requests that could change its existing data. Their steps
are recorded as `Skipped`.
"""

from __future__ import annotations

import base64
import json
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from itertools import count
from typing import Any, NamedTuple, TypeVar

from compat.harness.access import OPEN, Access, connect
from compat.harness.bounded_wire import InvalidResponse
from compat.harness.external import ExternalTarget
from compat.harness.fitting import fit, is_same_shape
from compat.harness.providers import OwnedTarget
from compat.harness.targets import ProcessTarget
from compat.harness.topic_setup import TopicSetup
from compat.harness.wait_history import HOPELESS_S, WaitHistory
from compat.kit.differential.plan import RECORDED_TOKEN, SILENCES_MAX, WHOLE, Plan
from compat.kit.differential.raw_bytes import exchange_bytes
from compat.kit.differential.step import CLOSED, ON_CONTROLLER, ROUND, SILENT, STOPPED, Sent, Skipped, Step, failure_of
from compat.kit.guard.client import Client, Server, UnsuitableServer, error_codes
from compat.kit.guard.rules import READS, TOPIC, Guard, Refused, api_of
from klamm.kproto import errors, records
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.record_encoding import Record
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_text
from klamm.proxy.normalize import Json, NormalizedNames, normal_form, texts_in
from klamm.testing.wire import WireClient

M = TypeVar("M", bound=Message)

TIMESTAMP = 1_600_000_000_000
"""The first record timestamp in all cases. It is long ago, so that normalization cannot mistake it for the present."""

NOT_ADVERTISED = "the server does not advertise this version"
NEEDS_LIVE_KAFKA = "it needs a live Kafka, because the recorded requests do not suit this server"
IGNORED_SETTINGS = "the new topic lacks a requested setting"
TRANSIENT = frozenset({
    errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR,
    errors.CONCURRENT_TRANSACTIONS, errors.LEADER_NOT_AVAILABLE, errors.NOT_LEADER_OR_FOLLOWER,
    errors.NOT_ENOUGH_REPLICAS,
})  # fmt: skip
"""Errors that a correct server may send for a while, and that every client retries."""

_WITH_NAMES_IN_BYTES = ("JoinGroup", "SyncGroup", "DescribeGroups")
"""APIs whose responses contain topic names inside encoded subscriptions or assignments."""
_BASE64 = re.compile(r'(?<=")(?:[A-Za-z0-9+/]{4}){6,}(?:[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{2}==)?(?=")')
TOPIC_SOURCE = 1
"""The DescribeConfigs `config_source` of a setting that was set on the topic itself."""
_BROKEN_VERSION = frozenset({
    errors.UNKNOWN_SERVER_ERROR, errors.UNSUPPORTED_VERSION, errors.INVALID_REQUEST, errors.CORRUPT_MESSAGE,
})  # fmt: skip
"""Errors that suggest a server mishandles an API version, if it returns them for a valid setup request."""
_OTHER_VERSION_TIMEOUT_S = 1.0
_RETRY_AFTER_A_TIMEOUT_S = 1.0
"""How long to retry a transient error after an earlier wait in the same case has already timed out."""
_DENIED = {
    errors.POLICY_VIOLATION: "a policy of the server",
    errors.TOPIC_AUTHORIZATION_FAILED: "the ACLs of the server",
    errors.GROUP_AUTHORIZATION_FAILED: "the ACLs of the server",
    errors.CLUSTER_AUTHORIZATION_FAILED: "the ACLs of the server",
    errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "the ACLs of the server",
}
"""Maps each error code that means "denied" to a phrase for what denied the request: the server's ACLs or a policy."""
_NOT_DENIED = {("DeleteRecords", errors.POLICY_VIOLATION), ("Produce", errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)}
"""The (API, error code) pairs that look like a denial (`_DENIED`), but that Kafka returns without ACLs or policies.

They occur for DeleteRecords on a compacted topic, and for a transactional batch without a transactional id.
"""
_OF_THE_OWNER = ("DescribeAcls", "DescribeClientQuotas", "DescribeUserScramCredentials")

Show = Callable[[Any], Json]


class Topic(NamedTuple):
    name: str
    topic_id: bytes


class NotServed(Exception):
    """A case cannot go on, because a server does not support a request that the case needs."""


class SetupFailed(RuntimeError):
    """A test case cannot go on, because a setup action such as creating a topic has failed or timed out."""


class CaseEnded(BaseException):
    """Ends a case early, because it has reached `Plan.last_step` or the server has stopped responding."""


class _OtherRound(Exception):
    """Raised at a round's first request to skip that round, if `Plan.only_round` selects a different one.

    A round is one repetition of a case, with one combination of API versions.
    """


def batch(*values: bytes | None, **options: Any) -> bytes:
    """Build a record batch with one record per value.

    The option `key` sets the key of all records. Timestamps are 1 ms apart, starting at the option `timestamp`, or by
    default at TIMESTAMP.
    """
    key, at, headers = options.pop("key", None), options.pop("timestamp", TIMESTAMP), options.pop("headers", ())
    rows = [Record(offset=i, timestamp=at + i, key=key, value=v, headers=headers) for i, v in enumerate(values)]
    return records.build_batch(rows, **options)


class Peer:
    """A Kafka client for test cases, which records each response so that two servers can be compared.

    It has one connection, and reconnects when needed.
    """

    def __init__(
        self, run: Run, client_id: str, bootstrap: str, listener: str = "", access: Access | None = None
    ) -> None:
        self._run, self._access = run, access
        self._bootstrap = bootstrap
        self._listener = listener
        self._plan = run.plan.on_controller() if listener else run.plan
        self.client_id = client_id
        self.timeout_s = run.plan.timeout_s
        self.retries = False
        """Whether `ask` repeats a request after a transient error, as real clients do."""
        self._pending: dict[int, tuple[Sent, int]] = {}
        """The requests that await `receive`, each with the number of its turn."""
        self._wire: WireClient | Client | None = None

    def versions(self, request: type[Message], low: int = 0, high: int = 99) -> Sequence[int]:
        """Return the versions of `request` to test on this client's listener, limited to the range `low` to `high`."""
        return self._plan.versions(request, low, high)

    def wire(self) -> WireClient | Client:
        """Return the connection, and open it if necessary."""
        if self._wire is None:
            if self._run.server is not None and not self._listener:
                self._wire = Client(self._run.server, self.client_id, self.timeout_s)
            else:
                self._wire = connect(self._bootstrap, self.timeout_s, self.client_id, self._access or OPEN)
        return self._wire

    @contextmanager
    def patience(self, timeout_s: float) -> Iterator[None]:
        """Wait only `timeout_s` for responses within a `with` block. Use it for requests that Kafka never answers."""
        self.close()
        before, self.timeout_s = self.timeout_s, timeout_s
        yield
        self.close()
        self.timeout_s = before

    def send(self, cls: type[Message], version: int, **values: Any) -> int:
        """Build a request from `values`, and send it without waiting. Return the number to pass to `receive`."""
        sent = self._run.prepare(self._name(cls), cls, version, values, self._plan)
        with self._run.turn(sent.api, sent.version, awaits_response=False) as turn:
            number = self.wire().send(sent.request, sent.version)
        self._pending[number] = sent, turn
        return number

    def receive(
        self, response: type[M], version: int, number: int, note: str = "", show: Show | None = None
    ) -> M | None:
        """Wait for the response to a request from `send`, and record it. Returns None if no valid response came."""
        if number not in self._pending:  # an earlier failure has closed the connection
            self._run.record(self._name(response), version, note, CLOSED)
            return None
        sent, turn = self._pending.pop(number)
        answer: M | None = self._record(
            sent, version, note, show, lambda: self.wire().receive(response, sent.version, number)
        )
        if answer is not None and (overlap := self._run.plan.overlap):
            overlap.turns(self._run.target).note_response(turn)
        return answer

    def ask(self, cls: type[Message], version: int, note: str = "", show: Show | None = None, **values: Any) -> Any:
        """Build and send a request, and record and return its response. Return None if no valid response came.

        `show` selects the parts to record. Use it if even the normalized response would differ between servers.
        """
        try:
            sent = self._run.prepare(self._name(cls), cls, version, values, self._plan)
        except NotServed as error:
            if api_of(cls) not in READS:
                raise
            self._run.record(self._name(cls), version, note, Skipped(str(error)))
            return None
        return self._record(sent, version, note, show, lambda: self.exchange(sent))

    def exchange(self, sent: Sent) -> Any:
        """Send a prepared request and return its response. Raises OSError, InvalidResponse or Refused."""
        response = message_class(f"{api_of(sent.request)}Response")
        answer = self._ask_once(sent, response)
        if self.retries:
            what = f"{sent.api} without a transient error"
            retries = self._run.retries(what, self.timeout_s)
            while error_codes(answer) & TRANSIENT and next(retries, None) is not None:
                answer = self._ask_once(sent, response)
            if not any(error_codes(answer)):
                self._run.waits.add_success(what)
        return answer

    def _ask_once(self, sent: Sent, response: type[Message]) -> Any:
        with self._run.turn(sent.api, sent.version):
            return self.wire().ask(sent.request, sent.version, response)

    def _record(self, sent: Sent, version: int, note: str, show: Show | None, wait: Callable[[], Any]) -> Any:
        run, answer, detail = self._run, None, ""
        try:
            answer = wait()
            run.check_allowed(answer)
            self.name_member(sent, answer)
            outcome = show(answer) if show is not None else normal_form(answer, sent.version, run.names)
        except Refused as error:
            outcome = Skipped(str(error))
        except (OSError, InvalidResponse) as error:
            outcome, detail = failure_of(error), getattr(error, "detail", "")
            self.close()
        is_unexpected_silence = outcome == SILENT and self.timeout_s == self._plan.timeout_s
        run.note_response(sent, answer or outcome)
        run.record(sent.api, version if self._plan.accepted else sent.version, note, outcome, detail)
        if is_unexpected_silence:
            raise CaseEnded
        return answer

    def name_member(self, sent: Sent, answer: Any) -> None:
        """Register the member id in a JoinGroup response, so that recorded steps show a placeholder for it.

        Each server generates its own ids in its own format, so the ids themselves cannot be compared.
        """
        if sent.api == "JoinGroup" and answer.member_id not in ("", getattr(sent.request, "member_id", "")):
            owner = getattr(sent.request, "group_instance_id", None) or self.client_id
            self._run.names.add_member(answer.member_id, owner)

    def _name(self, cls: type[Message]) -> str:
        return cls.__schema__.name.removesuffix("Request").removesuffix("Response") + self._listener

    def close(self) -> None:
        if self._wire is not None:
            self._wire.close()
            self._wire = None
        self._pending.clear()


class Run:
    """The object through which a test case talks to one server. Each case function gets it as its argument.

    `ask` sends a request and records the response for comparison. Setup methods such as `topic` record nothing.
    """

    def __init__(self, target: OwnedTarget, case: str, plan: Plan = WHOLE) -> None:
        self.target = target
        self.case = case
        self.plan = plan
        port = int(target.bootstrap.rpartition(":")[2])
        self.names = NormalizedNames(port, "", f"{plan.token}{case}", now_ms=[time.time() * 1000])
        self.names.host = target.bootstrap.rpartition(":")[0]
        self.names.node_id = target.node_id
        self.server = Server(target.bootstrap, Guard(plan.prefix)) if plan.prefix else None
        self.access, self.waits = OPEN, WaitHistory()
        self._timeouts: Counter[str] = Counter()
        if isinstance(target, ExternalTarget):
            self.server, self.access, self.waits = target.server, target.access, target.waits
            self.names.brokers = target.server.brokers
        else:
            self.names.data_dir = str(target.data_dir)
            self.names.controller_port = target.controller_port
        self.last_skip = ""
        """Why the most recently skipped request was skipped, or "" if none was."""
        self.steps: list[Step] = []
        self._peers: list[Peer] = []
        self._topics, self._round = 0, ""
        self.rounds = 0
        """How many repetitions of the case, each with different API versions, have begun."""
        self._own_prefix = f"{plan.token}{case}.".replace("[", ".").replace("]", "").replace("/", ".")
        self._topic_names: dict[bytes, str] = {}
        self._looped: set[tuple[str, int]] = set()
        self._fruitless_waits = 0
        """How many `patient_attempts` loops have timed out in this test case. Later loops then get less time."""
        self.missing_api = ""
        """The name of a state-changing API that the case skipped because the server lacks it, or "".

        Kafka did get those requests when it was recorded, so later responses can no longer be compared.
        """
        self.last_sent: Sent | None = None
        self.last_response: Message | Json = None
        self.client = self.peer("compat")

    def record(self, api: str, version: int, note: str, outcome: Json, detail: str = "") -> None:
        """Save the outcome of a request as the test case's next step, to be compared with the other server's.

        The run's unique name prefix is removed from it, so that different runs can be compared.
        """
        texts = [(path, self.names.in_text(words)) for path, words in texts_in(outcome)]
        sent, note = self.last_sent, note + self._round
        if isinstance(outcome, Skipped):
            self.last_skip = outcome.reason
        else:
            as_json = json.dumps([note, outcome, texts, detail], default=repr)
            if api in _WITH_NAMES_IN_BYTES and self.plan.token:
                as_json = _BASE64.sub(self._with_recorded_token, as_json)
            note, outcome, texts, detail = json.loads(as_json.replace(self.plan.token, ""))
            if self.plan.accepted and sent is not None and sent.api == api and sent.version != version:
                is_looped = (api, version) in self._looped
                outcome = Skipped(NOT_ADVERTISED if is_looped else NEEDS_LIVE_KAFKA, outcome)
        self.steps.append(Step(api, version, note, outcome, texts, len(self.steps) + 1, sent, detail))
        if self.plan.overlap:
            self.plan.overlap.note_step(self.case)
        if len(self.steps) == self.plan.last_step and api != STOPPED:
            raise CaseEnded

    def _with_recorded_token(self, match: re.Match[str]) -> str:
        data, token = base64.b64decode(match[0]), self.plan.token.encode()
        return base64.b64encode(data.replace(token, RECORDED_TOKEN.encode())).decode() if token in data else match[0]

    def prepare(self, api: str, cls: type[Message], version: int, values: Mapping[str, Any], plan: Plan) -> Sent:
        """Build a request in `version`, or else in the nearest supported version. Raises NotServed if there is none."""
        if 0 < self.plan.last_step <= len(self.steps):  # the last step was a stop, which ends only its round
            raise CaseEnded
        if self.plan.only_round not in (None, self.rounds):
            raise _OtherRound
        if self.missing_api:
            raise NotServed(NEEDS_LIVE_KAFKA)
        nearest = plan.nearest(cls, version)
        if nearest is None:
            raise NotServed(f"{api} is not advertised by both servers")
        if not is_same_shape(cls, version, nearest, values):
            raise NotServed(f"{api} v{version} is not advertised by both servers")
        if api in plan.silent_apis:
            raise NotServed(f"the server did not respond to {SILENCES_MAX} {api} requests in a row")
        strings = set(_strings(values))
        if self.names.requested is not None:
            self.names.requested.update(text for text in strings if isinstance(text, str))
        names = (self._topic_names.get(text, "") if isinstance(text, bytes) else text for text in strings)
        own = frozenset(name for name in names if name.startswith(self._own_prefix))
        self.last_sent, self.last_response = Sent(api, nearest, fit(cls, nearest, **values), own), None
        return self.last_sent

    def turn(self, api: str, version: int, *, awaits_response: bool = True) -> AbstractContextManager[int]:
        """Return a context manager that waits for this case's turn to send, as concurrent cases share the server."""
        overlap = self.plan.overlap
        if overlap is None:
            return nullcontext(0)
        if overlap.is_stopped:
            raise CaseEnded
        return overlap.turns(self.target).take(self.case, api, version, awaits_response=awaits_response)

    def note_response(self, sent: Sent, response: Message | Json) -> None:
        """Remember the latest request and its response. If the case then fails, the report shows them as the cause."""
        self.last_sent, self.last_response = sent, response

    def record_stop(self, error: Exception) -> None:
        """Record the exception that ended the test case as a final step, together with the last response received."""
        if isinstance(error, _OtherRound):
            return
        response, sent = self.last_response, self.last_sent
        if isinstance(error, OSError | InvalidResponse):
            response = failure_of(error)
        elif isinstance(response, Message) and sent is not None:
            response = normal_form(response, sent.version, self.names)
        detail = str(error) if isinstance(error, SetupFailed) else getattr(error, "detail", "")
        self.record(STOPPED, 0, f"{type(error).__name__}: {error}", response, detail)
        if response == SILENT and self._round:
            raise CaseEnded  # each of the remaining rounds could take another timeout

    def bypass_guard(self, what: str) -> None:
        """Raise an exception unless the test case may send `what`, such as raw bytes, without any safety check.

        The guard, which protects an existing server's data, can check only ordinary single requests. Call this before
        sending anything else. Raises Refused if the server is protected, and NotServed if the connection needs TLS or
        SASL.
        """
        if self.plan.prefix or (self.server is not None and self.server.guard is not None):
            raise Refused(f"the guard cannot check {what}")
        if self.access != OPEN:
            raise NotServed(f"{what} cannot go through TLS or SASL")

    def check_allowed(self, response: Message) -> None:
        """Raise an exception if a response depends on an existing server's configuration, and so cannot be compared.

        For example, the server's ACLs may deny the request. A denied read raises Refused, which skips the step. A
        denied write or a disabled group protocol raises UnsuitableServer, which ends the case.
        """
        api = api_of(response)
        if self.plan.prefix and api in _OF_THE_OWNER:
            raise Refused(f"{api} shows what the owner of the server has set")
        if isinstance(self.target, ExternalTarget):
            if api.endswith("GroupHeartbeat") and errors.UNSUPPORTED_VERSION in error_codes(response):
                raise UnsuitableServer(f"{api} is switched off: the server responds with UNSUPPORTED_VERSION")
            for code in sorted(error_codes(response) & _DENIED.keys()):
                if (api, code) not in _NOT_DENIED:
                    raise (Refused if api in READS else UnsuitableServer)(f"{api} is denied by {_DENIED[code]}")

    def peer(self, client_id: str) -> Peer:
        """Return a new client with its own connection."""
        return self._peer(Peer(self, client_id, self.target.bootstrap))

    def user(self, name: str) -> Peer:
        """Return a client that logs in as one of `compat.kit.users`."""
        assert isinstance(self.target, ProcessTarget)
        self.names.port = self.target.users_port
        return self._peer(
            Peer(self, name, f"127.0.0.1:{self.target.users_port}", access=Access(None, "PLAIN", name, name))
        )

    def controller(self) -> Peer:
        """Return a client of the controller listener. Its steps have API names such as "Vote @controller"."""
        if isinstance(self.target, ExternalTarget) or self.plan.prefix:
            raise NotServed("the controller's listener of a server elsewhere is not known")
        return self._peer(Peer(self, "compat", f"127.0.0.1:{self.target.controller_port}", ON_CONTROLLER))

    def _peer(self, peer: Peer) -> Peer:
        self._peers.append(peer)
        return peer

    def ask(self, cls: type[Message], version: int, note: str = "", **values: Any) -> Any:
        """Send a request with the case's default client, and record the response."""
        return self.client.ask(cls, version, note, **values)

    def close(self) -> None:
        """Close all connections. A later request opens a new one."""
        for peer in self._peers:
            peer.close()

    def versions(self, request: type[Message], low: int = 0, high: int = 99) -> Sequence[int]:
        """Return the versions of `request` that the test case should cover, limited to the range `low` to `high`."""
        versions = self.plan.versions(request, low, high)
        if self.plan.accepted and versions and not self.advertises(request) and api_of(request) not in READS:
            self.missing_api = api_of(request)
            return []
        self._looped |= {(api_of(request), version) for version in versions}
        return versions

    def advertises(self, request: type[Message]) -> bool:
        """Return whether the server supports at least one version of `request` that the kit can send."""
        return bool(self.plan.sendable(request))

    # setup

    def quiet(self, cls: type[Message], version: int, **values: Any) -> Any:
        """Send a request and return its response, without recording a step."""
        if cls in (FindCoordinatorRequest, InitProducerIdRequest) and (api_of(cls), version) not in self._looped:
            return self._set_up(cls, version, **values)
        return self._send_quietly(self.client, cls, version, values)

    def _send_quietly(self, peer: Peer, cls: type[Message], version: int, values: Mapping[str, Any]) -> Any:
        sent = self.prepare(api_of(cls), cls, version, values, self.plan)
        try:
            response = peer.exchange(sent)
        except (OSError, InvalidResponse) as error:
            peer.close()
            self.note_response(sent, failure_of(error))
            raise
        self.note_response(sent, response)
        self.check_allowed(response)
        peer.name_member(sent, response)
        return response

    def _set_up(self, cls: type[Message], version: int, **values: Any) -> Any:
        """Send an unrecorded setup request. If the server mishandles `version`, switch to a version that works.

        Without this fallback, one broken version would stop nearly all cases. The cases that test all versions of the
        API still report the bug.
        """
        key = api_of(cls), version
        chosen = self.target.setup_versions if isinstance(self.target, ExternalTarget) else {key: version}
        if key in chosen:
            return self._send_quietly(self.client, cls, chosen[key], values)
        try:
            response = self._send_quietly(self.client, cls, version, values)
        except (OSError, InvalidResponse):
            if (other := self._in_another_version(cls, version, values)) is None:
                raise
            return other
        is_mishandled = error_codes(response) & _BROKEN_VERSION
        return (is_mishandled and self._in_another_version(cls, version, values)) or response

    def _in_another_version(self, cls: type[Message], version: int, values: Mapping[str, Any]) -> Any:
        """Retry a failed setup request in the API's oldest and newest usable versions.

        Return the first response that shows the version to work, and remember that version. Return None if both fail.
        """
        assert isinstance(self.target, ExternalTarget)
        failed = self.last_sent, self.last_response
        usable = [one for one in self.plan.sendable(cls) if is_same_shape(cls, version, one, values)]
        # Older Metadata would create the topic, ListOffsets v0 returns a list, and FindCoordinator v0 has no key type.
        lowest = {"Metadata": 4, "ListOffsets": 1, "FindCoordinator": 1}.get(api_of(cls), 0)
        usable = [one for one in usable if one >= lowest and one != self.plan.nearest(cls, version)]
        peer = self.peer("compat")
        peer.timeout_s = _OTHER_VERSION_TIMEOUT_S
        with suppress(NotServed, IndexError):
            for other in dict.fromkeys(usable[:1] + usable[-1:]):
                with suppress(OSError, InvalidResponse):
                    if cls is ProduceRequest and not self._is_empty(values["topic_data"][0]):
                        break  # the failed request may have stored the records
                    response = self._send_quietly(peer, cls, other, values)
                    if not error_codes(response) & _BROKEN_VERSION:
                        self.target.setup_versions[api_of(cls), version] = other
                        return response
            else:
                self.target.setup_versions.setdefault((api_of(cls), version), version)
        self.last_sent, self.last_response = failed
        return None

    def _is_empty(self, topic_data: Mapping[str, Any]) -> bool:
        """Return whether the partition that a Produce request writes to is still empty, according to ListOffsets."""
        row = {"partition_index": topic_data["partition_data"][0]["index"], "timestamp": -1}
        topics = [{"name": topic_data["name"], "partitions": [row]}]
        response = self._set_up(ListOffsetsRequest, 1, replica_id=-1, topics=topics)
        return bool(response.topics[0].partitions[0].offset == 0)

    def begin_round(self, number: int) -> None:
        """Start the next repetition ("round") of a case that repeats with different API versions.

        Later steps are labelled with `number`, and new topic and group names are derived from it. The two servers'
        steps thus line up even if an earlier round ended early on one of them.
        """
        self.rounds, self._round, self._topics = number, f"{ROUND} {number}", 100 * number

    def new_name(self, of: str = "topic") -> str:
        """Return a new name for a topic, group or transaction. A test case gets the same names on both servers."""
        self._topics += 1
        return f"{self._own_prefix}{of}{self._topics}"

    def topic(self, partitions: int = 1, **configs: str) -> Topic:
        """Create a topic and wait until its partitions have leaders. `cleanup_policy` stands for cleanup.policy."""
        name, settings = self.new_name(), {key.replace("_", "."): value for key, value in configs.items()}
        setup = self.target.topics if isinstance(self.target, ExternalTarget) else TopicSetup()
        if setup.obstacle:
            raise NotServed(setup.obstacle)
        if setup.auto_created_partitions:
            if settings or partitions > setup.auto_created_partitions:
                raise NotServed("without CreateTopics, the kit cannot choose a topic's settings or partition count")
            topic_id = self._look_up(name, is_creating=True)
        else:
            row = {"name": name, **setup.fields(partitions, settings)}
            created = self.quiet(CreateTopicsRequest, setup.version, topics=[row], timeout_ms=30000).topics[0]
            creation = self.last_sent, self.last_response
            if created.error_code:
                raise SetupFailed(f"the topic cannot be created: {created.error_message}")
            topic_id = created.topic_id if any(created.topic_id) else self._look_up(name, is_creating=False)
        if any(topic_id):
            self._topic_names[topic_id] = name
            self.names.call("id of", uuid_text(topic_id), name)
        self.wait_for(name, partitions)
        if settings and isinstance(self.target, ExternalTarget) and (ignored := self._ignored_settings(name, settings)):
            self.last_sent, self.last_response = creation
            raise SetupFailed(f"{IGNORED_SETTINGS}: {ignored}")
        return Topic(name, topic_id)

    def _ignored_settings(self, name: str, settings: Mapping[str, str]) -> str:
        """Return a message if the server ignored one of a new topic's settings and kept its default, or else ""."""
        resource = {"resource_type": TOPIC, "resource_name": name, "configuration_keys": list(settings)}
        with suppress(NotServed, Refused, OSError, InvalidResponse, IndexError):
            for row in self.quiet(DescribeConfigsRequest, 1, resources=[resource]).results[0].configs:
                if row.config_source != TOPIC_SOURCE and row.value != settings.get(row.name, row.value):
                    return f"{row.name} is {row.value} instead of {settings[row.name]}"
        return ""

    def _look_up(self, name: str, *, is_creating: bool) -> bytes:
        """Wait until Metadata lists a topic, and return its id. The id is all zeros if the server has no topic ids."""
        for _ in self.attempts("Metadata does not list a new topic"):
            row = self._set_up(
                MetadataRequest, 12, topics=[{"name": name}], allow_auto_topic_creation=is_creating
            ).topics[0]
            if not row.error_code:
                return bytes(row.topic_id)
        raise AssertionError

    def wait_for(self, name: str, partitions: int = 1) -> None:
        """Wait until a new topic's partitions have leaders. CreateTopics returns before the brokers know the topic."""
        rows = [{"partition_index": i, "timestamp": -1} for i in range(partitions)]
        is_cluster = len(self.names.brokers) > 1
        for of_one_leader in [[row] for row in rows] if is_cluster else [rows]:
            topics = [{"name": name, "partitions": of_one_leader}]
            for _ in self.attempts("a new topic gets no leader"):
                answer = self._set_up(ListOffsetsRequest, 1, replica_id=-1, topics=topics)
                if not any(p.error_code for p in answer.topics[0].partitions):
                    break
        if is_cluster:
            self._wait_for_all_brokers(name)

    def _wait_for_all_brokers(self, name: str) -> None:
        """Wait until every broker knows a topic, because any of them can be a group's coordinator."""
        assert self.server is not None
        request = fit(MetadataRequest, 4, topics=[{"name": name}], allow_auto_topic_creation=False)
        for node_id in self.server.reachable():
            with Client(self.server, node_id=node_id) as client:
                for _ in self.attempts("a broker does not learn of a new topic"):
                    if not client.ask(request, 4, MetadataResponse).topics[0].error_code:
                        break

    def settle(self) -> None:
        """Wait until the broker has applied every change that the controller has acknowledged."""
        self.topic()

    def attempts(self, failure: str) -> Iterator[int]:
        """Drive a polling loop: yield attempt numbers, with short pauses, until the caller leaves the loop.

        After the timeout, this raises SetupFailed with the message `failure`.
        """
        # A skipped step may be what the case waits for, so the timeout then says nothing about the server.
        history = WaitHistory() if self.last_skip else self.waits
        timeout_s = min(self.plan.timeout_s, HOPELESS_S) if self.last_skip else self.plan.timeout_s
        try:
            yield 0
            yield from self._pauses(failure, timeout_s, history)
        except GeneratorExit:  # the caller has left its loop
            history.add_success(failure)
            raise
        raise SetupFailed(failure)

    def patient_attempts(self) -> Iterator[int]:
        """Yield attempt numbers for a polling loop, for a few seconds at most.

        Unlike `attempts`, this does not raise an exception on timeout, so the case goes on to record whatever state the
        server is in. The time limit shrinks as more waits time out, because a case can have many such waits.
        """
        failures = self._fruitless_waits + 2 * len(self._timeouts)
        limit_s = self.plan.timeout_s / (4 if failures < 2 else 40 if failures < 5 else 200)
        yield 0
        yield from _paced(lambda: limit_s)
        self._fruitless_waits += 1

    def retries(self, what: str, timeout_s: float) -> Iterator[int]:
        """Drive a retry loop: pause and yield the next retry's number, until `timeout_s` has passed.

        `what` describes what the retries wait for. The timeout is shorter if earlier waits have timed out.
        """
        return self._pauses(what, min(timeout_s, _RETRY_AFTER_A_TIMEOUT_S) if self._timeouts else timeout_s, self.waits)

    def _pauses(self, what: str, timeout_s: float, history: WaitHistory) -> Iterator[int]:
        yield from _paced(lambda: history.limit_s(what, timeout_s, self._timeouts))
        history.add_timeout(what)
        if history is self.waits:
            self._timeouts[what] += 1

    def produce(self, topic: Topic, *batches: bytes, partition: int = 0, acks: int = -1) -> int:
        """Append each batch in its own request, and return the last one's base offset."""
        base_offset = -1
        for data in batches:
            answer = self._set_up(ProduceRequest, 9, **records_for(topic, data, partition=partition, acks=acks))
            result = answer.responses[0].partition_responses[0]
            if result.error_code:
                raise SetupFailed(f"records cannot be produced: {result.error_message}")
            base_offset = result.base_offset
        return base_offset

    def producer_id(self) -> int:
        """Return a new producer id, whose epoch is 0."""
        for _ in self.attempts("no producer id"):
            answer = self.quiet(InitProducerIdRequest, 4, transactional_id=None, transaction_timeout_ms=60000)
            if not answer.error_code:
                self.names.name("producer", answer.producer_id)
                return int(answer.producer_id)
        raise AssertionError

    # malformed requests

    def raw(self, note: str, data: bytes, *, half_close: bool = False, wait_s: float = 2.0) -> list[bytes]:
        """Send bytes on a new connection. Record the frames that come back, and whether the server closes it."""
        self.bypass_guard("malformed requests")
        with self.turn("frame", 0, awaits_response=False):
            frames, end = exchange_bytes(self.target.bootstrap, data, half_close, wait_s)
        self.last_sent = self.last_response = None
        self.record("frame", 0, note, {"frames": [frame.hex() for frame in frames], "then": end})
        return frames


def _paced(limit_s: Callable[[], float]) -> Iterator[int]:
    """Yield 1, 2, 3 and so on, with growing pauses, until the time limit has passed.

    One last number is yielded after the limit. The caller thus gets a final attempt even if this process was stalled.
    """
    began = time.monotonic()
    for number in count(1):
        # A short limit means that the wait will probably fail, so frequent attempts would only slow down other cases.
        shortest_s = limit_s() / 2 if limit_s() < 1 else 0.005 * min(number, 4)
        time.sleep(min(max(shortest_s, (time.monotonic() - began) / 3), 0.5))
        is_last = time.monotonic() - began > limit_s()
        yield number
        if is_last:
            return


def _strings(value: Any) -> Iterator[str | bytes]:
    """Yield the strings and the topic ids among the values of a request."""
    if isinstance(value, str) or (isinstance(value, bytes) and len(value) == 16):
        yield value
    elif isinstance(value, dict | list | tuple):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _strings(item)


def records_for(topic: Topic, data: bytes | None, partition: int = 0, acks: int = -1, **more: Any) -> dict[str, Any]:
    """Return the values of a Produce request with one partition's records."""
    row = {"index": partition, "records": data}
    asked = {"name": topic.name, "topic_id": topic.topic_id, "partition_data": [row]}
    return {"acks": acks, "timeout_ms": 30000, "topic_data": [asked], **more}
