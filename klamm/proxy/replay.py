"""Replays a trace: sends its requests in order to another server, and compares the responses with the recorded ones.

Each request waits for the responses that preceded it in the recording. Server-generated values such as ids are mapped
(`variables.py`), and responses are normalized (`normalize.py`) before they are compared.

Recorded SASL exchanges are skipped if the replay has its own login, or if the server does not use SASL. The
placeholder of a hidden secret is never sent: the replay leaves out the setting, or else the whole request.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.message_summary import TopicNames, errors_in
from klamm.kproto.schema import Message
from klamm.proxy import trace as kinds
from klamm.proxy.addresses import Address, endpoints, has_addresses
from klamm.proxy.comparison import ABSENT, walk
from klamm.proxy.exchange import DecodedResponse, Exchange, read_exchange
from klamm.proxy.normalize import Json, NormalizedNames, normal_form
from klamm.proxy.produce_retries import failed_part, merged_response
from klamm.proxy.replay_connection import ReplayConnection
from klamm.proxy.secrets import HIDDEN, hide_secrets, may_have_secrets
from klamm.proxy.trace import Event, Trace
from klamm.proxy.variables import Variables
from klamm.system.addresses import split_address
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.sasl_login import Login
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network

RESPONSE_TIMEOUT_MS: Final = 30_000.0
_RETRY_TIMEOUT_MS: Final = 15_000.0
_RETRY_MS: Final = 50.0
_PACE_MS_MAX: Final = 25.0
"""The maximum pause between two replayed requests on different connections.

A replay only pauses where the recording has a gap.
"""
_PORT: Final = 1
NO_RESPONSE: Final = "no answer"
CLOSED: Final = "closed"
"""The placeholder for a response that is missing because the connection was closed.

Like `NO_RESPONSE`, it also appears in the JSON output.
"""

_SASL: Final = ("SaslHandshake", "SaslAuthenticate", "SaslToken")
_WITH_SEPARATE_SETTINGS: Final = ("IncrementalAlterConfigs", "CreateTopics")
"""The APIs whose requests can be sent without one of their settings. AlterConfigs would delete that setting."""
_REPEATABLE: Final = ("PLAIN", "OAUTHBEARER")
"""The SASL mechanisms that can be replayed. With the others, the server's challenge differs each time."""

_STARTING: Final = {
    errors.name_of(code)
    for code in (
        errors.LEADER_NOT_AVAILABLE, errors.COORDINATOR_NOT_AVAILABLE, errors.COORDINATOR_LOAD_IN_PROGRESS,
        errors.CONCURRENT_TRANSACTIONS,
    )
}  # fmt: skip
"""The errors that a server may return repeatedly while it is still starting."""
_TEMPORARY: Final = _STARTING | {
    errors.name_of(code)
    for code in (
        errors.UNKNOWN_TOPIC_OR_PARTITION, errors.UNKNOWN_TOPIC_ID, errors.NOT_LEADER_OR_FOLLOWER,
        errors.NOT_COORDINATOR, errors.UNKNOWN_LEADER_EPOCH, errors.INVALID_TOPIC_EXCEPTION,
    )
}  # fmt: skip
"""The errors that a server can return shortly after a change, such as the creation of a topic.

A replayed request that gets such an error is retried, unless its recorded response has the error too.
"""


class Comparison(NamedTuple):
    """A response and the recorded one, both normalized. Each difference is (path, recorded value, current value)."""

    connection: int
    api: str
    version: int
    correlation_id: int
    recorded: Json
    response: Json
    differences: list[tuple[str, Json, Json]]


class ReplayResult(NamedTuple):
    """The result of a replay.

    `settled` counts the responses that had a temporary error in the recording but not in the replay. `left_out` counts
    the requests that were not sent. `redacted` has the APIs of those among them whose secrets are not in the trace.
    `hidden_settings` has the names of the settings that were removed from other requests for that reason.
    """

    comparisons: list[Comparison]
    settled: int
    left_out: int
    retries: int
    redacted: tuple[str, ...] = ()
    hidden_settings: tuple[str, ...] = ()

    @property
    def different(self) -> list[Comparison]:
        return [row for row in self.comparisons if row.differences]


class Replay:
    """Replays a trace to the server at `to`.

    If `login` is given, it authenticates each connection, and the recorded SASL exchange is skipped. If `pace` is set,
    the recorded time between requests is kept.
    """

    def __init__(
        self,
        trace: Trace,
        to: Address,
        *,
        network: Network,
        clock: Clock,
        login: Login | None = None,
        pace: bool = False,
        timeout_ms: float = RESPONSE_TIMEOUT_MS,
        on_comparison: Callable[[Comparison], None] | None = None,
    ) -> None:
        self._trace, self._to = trace, to
        self._network, self._clock, self._timeout_ms = network, clock, timeout_ms
        self._pace_ms_max = float("inf") if pace else _PACE_MS_MAX
        self._on_comparison = on_comparison
        self._login = login
        self._mechanisms: dict[int, str | None] = {}
        """The SASL mechanism of each connection's handshake, or None if the server does not use SASL."""
        self.variables = Variables()
        self._connections: dict[int, ReplayConnection] = {}
        self._pending: dict[tuple[int, int], Exchange] = {}
        self._sent: dict[tuple[int, int], bytes] = {}
        self._addresses: dict[Address, Address] = {split_address(trace.to): to}
        ends = [trace.began_ms, trace.began_ms + (trace.events[-1].at_ms if trace.events else 0)]
        self._names = NormalizedNames(_PORT, "", now_ms=[*ends, clock.time_ms()])
        self._used_apis = {event.fields.get("api") for event in trace.events if event.kind == kinds.REQUEST}
        self._not_served = set(_not_served(trace.events))
        self._topics_last_seen = _topics_last_seen(trace)
        self._comparisons: list[Comparison] = []
        self._settled = self._left_out = self._retries = 0
        self._redacted: list[str] = []
        self._hidden_settings: set[str] = set()

    async def run(self) -> ReplayResult:
        """Replay everything. Raises OSError if the server cannot be reached, KafkaError if it needs another login."""
        last: Event | None = None
        try:
            for index, event in enumerate(self._trace.events):
                if event.kind == kinds.OPEN:
                    await self._open(event)
                elif event.kind == kinds.REQUEST:
                    await self._pause(last, event)
                    self._send_request(event)
                    last = event
                elif event.kind == kinds.RESPONSE:
                    await self._await_response(index, event)
                elif event.kind == kinds.CLOSE and event.connection in self._connections:
                    self._connections.pop(event.connection).close()
        finally:
            for connection in self._connections.values():
                connection.close()
        return ReplayResult(
            self._comparisons,
            self._settled,
            self._left_out,
            self._retries,
            tuple(self._redacted),
            tuple(sorted(self._hidden_settings)),
        )

    # -- events --

    async def _open(self, event: Event) -> None:
        connection = self._connections[event.connection] = ReplayConnection()
        address = self._addresses.get(split_address(event.fields["to"]), self._to)
        await self._network.connect(lambda: connection, *address)
        if self._login is not None:
            await self._login.authenticate(partial(connection.ask, clock=self._clock, timeout_ms=self._timeout_ms))

    async def _pause(self, last: Event | None, event: Event) -> None:
        """Pause before sending `event`, so that a pending request on another connection reaches the server first."""
        if last is None or not self._sent:
            return
        if last.connection != event.connection or self._pace_ms_max > _PACE_MS_MAX:
            await self._wait(min(event.at_ms - last.at_ms, self._pace_ms_max))

    async def _wait(self, delay_ms: float) -> None:
        over = asyncio.Event()
        self._clock.call_later(delay_ms, over.set)
        await over.wait()

    def _send_request(self, event: Event) -> None:
        frame = event.frame
        key = (event.connection, event.fields["correlation_id"])
        if key in self._not_served or self._skips_sasl(event) or frame is None:
            self._left_out += 1
            return
        has_hidden_secrets = event.fields.get("hidden") and event.fields["api"] not in _SASL
        if has_hidden_secrets and event.fields["api"] not in _WITH_SEPARATE_SETTINGS:
            self._left_out += 1
            self._redacted.append(event.fields["api"])
            return
        exchange = read_exchange(memoryview(frame))
        exchange.request_frame = frame
        if exchange.api is not None:
            try:
                request = exchange.request()
                if has_hidden_secrets:
                    self._hidden_settings.update(_remove_hidden_settings(request))
                self.variables.to_current(request)
                frame = frame[: exchange.body_at] + request.encode(exchange.version)
            except ProtocolError:
                pass  # a malformed request is sent as recorded
        if exchange.has_response:
            self._pending[key] = exchange
            self._sent[key] = frame
        self._connections[event.connection].send(frame)

    def _skips_sasl(self, event: Event) -> bool:
        """Return whether to skip this SASL request. Raises KafkaError if the login is needed but cannot be replayed."""
        api, mechanism = event.fields["api"], self._mechanisms.get(event.connection, "")
        if api not in _SASL or (api == "SaslToken" and self._login is None and mechanism == ""):
            return False  # without a handshake, this is just an undecodable frame
        if self._login is not None or mechanism is None:
            return True
        is_repeatable = api == "SaslAuthenticate" and mechanism in _REPEATABLE and not event.fields.get("hidden")
        if mechanism and api != "SaslHandshake" and not is_repeatable:
            reason = f"it asks for SASL, and a login with {mechanism} cannot be repeated from this trace"
            raise KafkaError(errors.SASL_AUTHENTICATION_FAILED, f"{reason}: use --command-config")
        return False

    def _has_no_sasl(self, connection: int, exchange: Exchange, recorded: bytes, response: bytes) -> bool:
        """Record a SASL handshake's outcome.

        Return True if the recorded server used SASL but the current server does not.
        """
        try:
            was, now = (cast(Any, exchange.decode_response(frame).message).error_code for frame in (recorded, response))
            mechanism = cast(Any, exchange.request()).mechanism
        except ProtocolError:
            return False
        if now == errors.ILLEGAL_SASL_STATE != was and connection not in self._mechanisms:
            self._mechanisms[connection] = None
            return True
        if not now:
            self._mechanisms[connection] = mechanism
        return False

    async def _await_response(self, index: int, event: Event) -> None:
        key = (event.connection, event.fields["correlation_id"])
        exchange = self._pending.pop(key, None)
        frame = self._sent.pop(key, b"")
        recorded = event.frame
        if exchange is None or recorded is None:
            return
        deadline_ms = self._clock.monotonic_ms() + _RETRY_TIMEOUT_MS
        connection = self._connections[event.connection]
        connection_id, correlation_id = key
        partly_stored: bytes | None = None
        while True:
            response = await connection.response(correlation_id, self._clock, self._timeout_ms)
            if response is None or exchange.api is None:
                self._compare_bytes(key, exchange, recorded, response)
                return
            if exchange.api_key == apis.SASL_HANDSHAKE and self._has_no_sasl(
                connection_id, exchange, recorded, response
            ):
                self._left_out += 1
                return
            if partly_stored is not None:
                with suppress(ProtocolError):  # a malformed response is compared as it is
                    response = merged_response(exchange, partly_stored, response)
            verdict = self._temporary_error(index, exchange, recorded, response)
            if verdict == "retry" and self._clock.monotonic_ms() < deadline_ms:
                self._retries += 1
                await self._wait(_RETRY_MS)
                if exchange.api_key == apis.PRODUCE:
                    frame, partly_stored = failed_part(frame, response, _TEMPORARY), response
                connection.send(frame)
                continue
            if verdict == "settled":
                self._settled += 1
            else:
                self._compare(key, exchange, recorded, response)
            return

    def _temporary_error(self, index: int, exchange: Exchange, recorded: bytes, response: bytes) -> str:
        """Compare the temporary errors in a response with those in the recorded response.

        Returns "retry" if only the new response has a temporary error, "settled" if only the recorded response has one,
        and otherwise "".
        """
        try:
            ours, theirs = exchange.decode_response(recorded).message, exchange.decode_response(response).message
        except ProtocolError:
            return ""
        was = {(error.name, error.where) for error in errors_in(ours, self.variables.names)}
        now = {(error.name, error.where) for error in errors_in(theirs, TopicNames())}
        if {name for name, _ in now} & _TEMPORARY - {name for name, _ in was}:
            return "retry"
        if was and not now and all(self._was_temporary(index, exchange, *error) for error in was):
            return "settled"
        return ""

    def _was_temporary(self, index: int, exchange: Exchange, name: str, where: str) -> bool:
        """Return whether the error `name` in a recorded response was a temporary error."""
        if name in _STARTING:
            return True
        return (
            exchange.api_key == apis.METADATA and name in _TEMPORARY and self._topics_last_seen.get(where, -1) > index
        )

    # -- comparing --

    def _compare_bytes(self, key: tuple[int, int], exchange: Exchange, recorded: bytes, response: bytes | None) -> None:
        connection_id, _ = key
        now: Json = CLOSED if self._connections[connection_id].is_closed else NO_RESPONSE
        if response is not None:
            now = response.hex()
        was: Json = recorded.hex()
        if response is None and exchange.api is not None:
            try:
                was = self._normal(exchange.decode_response(recorded))
            except ProtocolError:
                pass
        self._add(key, exchange, was, now)

    def _compare(self, key: tuple[int, int], exchange: Exchange, recorded: bytes, response: bytes) -> None:
        try:
            was, now = exchange.decode_response(recorded), exchange.decode_response(response)
            request: Message | None = exchange.request()
        except ProtocolError:
            self._compare_bytes(key, exchange, recorded, response)
            return
        if has_addresses(exchange.api_key, exchange.version):
            self._map_addresses(was.message, now.message)
        self.variables.to_recorded(was.message, now.message, request)
        self._add(key, exchange, self._normal(was), self._normal(now))

    def _map_addresses(self, was: Message, now: Message) -> None:
        """Map the recorded node addresses to the current ones, and replace both with the same placeholder."""
        theirs = list(endpoints(now))
        for i, endpoint in enumerate(endpoints(was)):
            if i < len(theirs):
                self._addresses.setdefault((endpoint.host, endpoint.port), (theirs[i].host, theirs[i].port))
        nodes = {address: f"node-{i}" for i, address in enumerate(dict.fromkeys(self._addresses.values()))}
        for endpoint in endpoints(was):
            address = self._addresses.get((endpoint.host, endpoint.port), (endpoint.host, endpoint.port))
            endpoint.host, endpoint.port = nodes.get(address, endpoint.host), _PORT
        for endpoint in theirs:
            endpoint.host, endpoint.port = nodes.get((endpoint.host, endpoint.port), endpoint.host), _PORT

    def _normal(self, response: DecodedResponse) -> Json:
        if may_have_secrets(response.message.__schema__.key):
            hide_secrets(response.message)
        form = normal_form(response.message, response.version, self._names)
        if response.message.__schema__.key == apis.API_VERSIONS:
            # Only the APIs that the client used matter.
            used = {api.key for api in apis.APIS.values() if api.name in self._used_apis}
            form["apiKeys"] = sorted(
                (r for r in form["apiKeys"] if r["apiKey"] in used), key=lambda r: int(r["apiKey"])
            )
            for name in ("supportedFeatures", "finalizedFeatures", "finalizedFeaturesEpoch"):
                form.pop(name, None)
        return form

    def _add(self, key: tuple[int, int], exchange: Exchange, was: Json, now: Json) -> None:
        differences = list(walk("", was, now)) if type(was) is type(now) else [("", was, now)]
        connection_id, correlation_id = key
        row = Comparison(connection_id, exchange.name, exchange.version, correlation_id, was, now, differences)
        self._comparisons.append(row)
        if self._on_comparison is not None:
            self._on_comparison(row)


def _remove_hidden_settings(request: Any) -> list[str]:
    """Remove the hidden settings from a CreateTopics or IncrementalAlterConfigs request. Returns their names."""
    resources = request.topics if request.__schema__.key == apis.CREATE_TOPICS else request.resources
    removed = []
    for resource in resources:
        kept = []
        for setting in resource.configs:
            if setting.value is not None and HIDDEN in setting.value:
                removed.append(setting.name)
            else:
                kept.append(setting)
        resource.configs = kept
    return removed


def _not_served(events: list[Event]) -> Iterator[tuple[int, int]]:
    """Yield the (connection, correlation id) of recorded requests that never reached the server because of an injected
    fault.
    """
    for event in events:
        if event.fields.get("own") or event.fields.get("dropped"):
            yield event.connection, event.fields["correlation_id"]


def _topics_last_seen(trace: Trace) -> dict[str, int]:
    """Return, for each topic, the index of the last Metadata response that lists it without an error."""
    seen: dict[str, int] = {}
    requests: dict[tuple[int, int], Exchange] = {}
    for index, event in enumerate(trace.events):
        frame = event.frame
        if frame is None or event.kind not in (kinds.REQUEST, kinds.RESPONSE):
            continue
        key = (event.connection, event.fields["correlation_id"])
        if event.kind == kinds.REQUEST:
            requests[key] = read_exchange(memoryview(frame))
            continue
        exchange = requests.get(key)
        if exchange is not None and exchange.api_key == apis.METADATA and exchange.api is not None:
            try:
                message: Any = exchange.decode_response(frame).message
            except ProtocolError:
                continue
            seen.update({topic.name: index for topic in message.topics if topic.name and not topic.error_code})
    return seen


def summary(result: ReplayResult) -> dict[str, Any]:
    """Return the totals of a replay, for the JSON output."""
    return {
        "answers": len(result.comparisons),
        "equal": len(result.comparisons) - len(result.different),
        "different": len(result.different),
        "settled": result.settled,
        "asked_again": result.retries,
        "left_out": result.left_out,
    }


def difference_lines(result: ReplayResult) -> list[str]:
    """Return one line per difference. Identical lines are merged, with a count."""
    lines: Counter[str] = Counter()
    first: dict[str, str] = {}
    for row in result.different:
        for path, was, now in row.differences:
            field = f" {path}" if path else ""
            line = f"{row.api} v{row.version}{field}: recorded {_text(was)}, now {_text(now)}"
            lines[line] += 1
            first.setdefault(line, f"#{row.connection} id {row.correlation_id}")
    return [
        f"{first[line]} {line}" + (f" (and {count - 1} more times)" if count > 1 else "")
        for line, count in lines.items()
    ]


def _text(value: Json) -> str:
    text = "nothing" if value == ABSENT else repr(value)
    return text if len(text) <= 200 else f"{text[:200]}…"
