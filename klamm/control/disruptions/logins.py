"""The `expire_sessions` and `expire_tokens` controls.

As in Kafka (KIP-368), a broker does not close an expired session's connection at once. It closes the connection at the
next request, unless that request begins a re-authentication.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.findings import Kind
from klamm.kproto.formats.metadata_records import RemoveDelegationTokenRecord
from klamm.log.state_machine import Decision
from klamm.runtime.steps import Pace, Work, in_parts, waited
from klamm.server.config.listener_settings import AWS_MSK_IAM, OAUTHBEARER
from klamm.server.network.injected_fault import faults_of
from klamm.server.network.request_counts import is_node
from klamm.server.security.node_secret import is_for_nodes
from klamm.server.security.sasl.token_expiry import TokenExpiry, is_user

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.security.guarded_listener import ListenerGuard
    from klamm.server.security.sasl.server import SaslServer, Session

_KEY: Final = "token expiries"
_SHOWN_MAX: Final = 10
_RECORDS_PER_BATCH: Final = 1000


class _Expiries:
    """Holds what the calls of `expire_tokens` since the last reset have expired, by user pattern."""

    def __init__(self) -> None:
        self.by_user: dict[str, TokenExpiry] = {}


async def expire_sessions(call: ControlCall, *, user: str, client_id: str) -> results.ExpiredSessions:
    await _mechanisms(call)
    for node in call.cluster.brokers:
        if call.cluster.state_of(node) == "paused":
            call.add_finding(
                Kind.PARTIAL_EFFECT, f"expire_sessions has left out broker {node.serving.node_id}, which is paused"
            )
    count = sum(await call.cluster.run_unless_paused(_expire_matching, user, client_id))
    if not count:
        names = sorted({f"{each.identity.principal} from {each.client_id}" for each in await _sessions(call)})
        existing = f"the sessions are: {'; '.join(names[:_SHOWN_MAX])}" if names else "no client is logged in"
        raise ControlError(NOT_FOUND, f"no SASL session has the user {user} and the client id {client_id}; {existing}")
    return {"sessions": count}


async def expire_tokens(call: ControlCall, *, user: str) -> results.ExpiredTokens:
    mechanisms = await _mechanisms(call)
    has_tokens = OAUTHBEARER in mechanisms or AWS_MSK_IAM in mechanisms
    if not has_tokens and not await call.retry(lambda: call.run_on_any_broker(_has_delegation)):
        raise ControlError(
            CONFLICT,
            f"the cluster has no tokens, only {', '.join(mechanisms)}: use expire_sessions, or start it with "
            'secure="oauth" or with delegation.token.secret.key',
        )
    expiry = await _next_expiry(call, user) if has_tokens else None
    removed = await _remove_delegation_tokens(call, user)
    expiries = call.cluster.singleton(_Expiries).by_user
    if expiry is not None:
        earlier = expiries.get(user, expiry)
        expiries[user] = expiry._replace(digests=expiry.digests | earlier.digests)
        call.cluster.repeated[_KEY] = _resume_expiries, (list(expiries.values()),)
        call.cluster.on_reset[_KEY] = _forget_expiries
    counts = await call.cluster.run_unless_paused(_expire_with_tokens, user, list(expiries.values()))
    return {"sessions": sum(counts), "delegation_tokens": removed}


async def _mechanisms(call: ControlCall) -> list[str]:
    """Return the SASL mechanisms of the clients' listeners. Raises ControlError if there are none."""
    await call.retry(call.require_all_brokers)
    listeners = await call.retry(lambda: call.run_on_any_broker(_listeners))
    mechanisms = sorted({name for names in listeners.values() for name in names})
    if not mechanisms:
        raise ControlError(
            CONFLICT,
            f"the cluster has no SASL listener, only {', '.join(listeners)}: "
            'start it with secure="plain", "scram", "oauth" or "iam"',
        )
    return mechanisms


async def _sessions(call: ControlCall) -> list[Session]:
    return [each for of_broker in await call.cluster.run_unless_paused(_list_sessions) for each in of_broker]


async def _next_expiry(call: ControlCall, user: str) -> TokenExpiry:
    """Wait for the next full second, and return the expiry of all tokens that were issued before it.

    The wait is needed because issuers round `iat` down to seconds, so a new token could look as old as an expired one.
    """
    clock = call.cluster.clock
    tokens = [each.identity.bearer for each in await _sessions(call) if each.identity.bearer is not None]
    time_ms = (clock.time_ms() // 1000 + 1) * 1000

    async def attempt() -> None:
        if clock.time_ms() < time_ms:
            raise NotYet("it needs up to a second to tell new tokens from old ones")

    await call.retry(attempt)
    digests = frozenset(each.digest for each in tokens if each.issued_ms is None or each.issued_ms >= time_ms)
    return TokenExpiry(user, time_ms, digests)


async def _remove_delegation_tokens(call: ControlCall, user: str) -> int:
    """Remove the delegation tokens that matching users own, and return their number."""
    await call.wait_for_metadata()
    token_ids = await call.retry(lambda: call.run_on_any_broker(_delegation_tokens, user))

    async def attempt() -> None:
        if not any([await call.run_on(node, _remove_on_controller, token_ids) for node in call.available]):
            raise NotYet("the cluster has no active controller: a majority of the controllers must be running")

    if token_ids:
        await call.retry(attempt)
        await call.wait_for_metadata()
    return len(token_ids)


async def _forget_expiries(call: ControlCall) -> None:
    call.cluster.singleton(_Expiries).by_user.clear()
    call.cluster.repeated.pop(_KEY, None)
    await call.cluster.run_unless_paused(_resume_expiries, [])


# -- inside a node --


def _client_guards(broker: Broker) -> dict[str, ListenerGuard | None]:
    config = broker.config
    return {
        name: guard
        for name, guard in broker.listeners.guards.items()
        if name not in config.listeners.controller_names and not is_for_nodes(config, name)
    }


def _listeners(context: NodeContext) -> dict[str, list[str]]:
    """Return the SASL mechanisms of each listener for clients."""
    guards = _client_guards(context.broker)
    return {name: list(guard.sasl.mechanisms) if guard and guard.sasl else [] for name, guard in guards.items()}


def _logins(broker: Broker) -> Iterator[tuple[SaslServer, Connection, Session]]:
    """Yield the SASL sessions of clients. The sessions of other nodes are left out."""
    servers = {name: guard.sasl_server for name, guard in _client_guards(broker).items() if guard is not None}
    for name, connection in broker.listeners.connections():
        if (server := servers.get(name)) is not None and connection.is_open and not connection.has_eof:
            session = server.session(connection)
            if session is not None and not is_node(session.client_id):
                yield server, connection, session


def _list_sessions(context: NodeContext) -> list[Session]:
    return [session for _, _, session in _logins(context.broker)]


def _expire(broker: Broker, is_chosen: Callable[[Session], bool]) -> Work[list[Connection]]:
    """Expire the chosen sessions, and return their connections."""
    expired, pace = [], Pace(200)
    for server, connection, session in _logins(broker):
        if is_chosen(session):
            server.expire_session(connection)
            expired.append(connection)
        if pace.is_over():
            yield
    return expired


def _expire_matching(context: NodeContext, user: str, client_id: str) -> Work[int]:
    def is_chosen(session: Session) -> bool:
        return is_user(session.identity.principal, user) and fnmatchcase(session.client_id or "", client_id)

    return len((yield from _expire(context.broker, is_chosen)))


def _has_expired_token(broker: Broker, session: Session) -> bool:
    principal, bearer = session.identity.principal, session.identity.bearer
    return bearer is not None and any(expiry.covers(principal, bearer) for expiry in broker.token_expiries)


def _expire_with_tokens(context: NodeContext, user: str, expiries: Sequence[TokenExpiry]) -> Work[int]:
    """Install `expiries`, and expire the matching users' sessions that have used an expired token."""
    broker = context.broker
    broker.token_expiries = expiries

    def is_chosen(session: Session) -> bool:
        identity = session.identity
        return is_user(identity.principal, user) and (identity.is_token or _has_expired_token(broker, session))

    return len((yield from _expire(broker, is_chosen)))


def _resume_expiries(context: NodeContext, expiries: Sequence[TokenExpiry]) -> Work[None]:
    """Install `expiries` in a restarted broker.

    A client may already have logged in with an expired token. Its requests are still paused, and are now dropped.
    """
    broker = context.broker
    broker.token_expiries = expiries
    for connection in (yield from _expire(broker, lambda session: _has_expired_token(broker, session))):
        faults_of(broker).lost[connection] = "the client's token has expired"


def _has_delegation(context: NodeContext) -> bool:
    return bool(context.broker.config.get("delegation.token.secret.key"))


def _delegation_tokens(context: NodeContext, user: str) -> list[str]:
    tokens = context.broker.metadata.image.delegation_tokens
    return [token_id for token_id, token in tokens.items() if is_user(token.owner, user)]


def _remove_on_controller(context: NodeContext, token_ids: Collection[str]) -> Work[bool]:
    """If this node is the active controller, remove the delegation tokens, and return True.

    ExpireDelegationToken could not do this, because only a token's owner and renewers may send that request.
    """
    metadata = context.broker.metadata
    if not metadata.is_active:
        return False
    for part in in_parts(token_ids, _RECORDS_PER_BATCH):
        records = [RemoveDelegationTokenRecord(token_id=token_id) for token_id in part]
        yield from waited(metadata.execute(lambda: Decision(None, records)))  # noqa: B023  # awaited here
    return True
