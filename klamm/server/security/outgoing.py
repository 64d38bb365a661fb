"""Connections to other nodes, with the TLS and SASL settings of their listeners."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from klamm.client.channels import Channels
from klamm.runtime.network import TcpNetwork
from klamm.server.config.listener_settings import JAAS_CONFIG, LOGIN_HANDLER, OAUTHBEARER
from klamm.server.config.node_settings import is_standalone
from klamm.server.config.values import ConfigError

if TYPE_CHECKING:
    from asyncio import BaseProtocol
    from collections.abc import Callable

    from klamm.client.sasl_login import Login
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network
    from klamm.runtime.runtime import Runtime
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.config.listener_settings import ListenerSettings

log = logging.getLogger(__name__)

_BETWEEN_BROKERS: Final = "sasl.mechanism.inter.broker.protocol"
_TO_CONTROLLERS: Final = "sasl.mechanism.controller.protocol"
_TOKENS: Final = "org.apache.kafka.common.security.oauthbearer"
_OF_ISSUER: Final = (f"{_TOKENS}.OAuthBearerLoginCallbackHandler", f"{_TOKENS}.secured.OAuthBearerLoginCallbackHandler")
_UNSECURED: Final = f"{_TOKENS}.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler"
_RETRIEVER: Final = "sasl.oauthbearer.jwt.retriever.class"
_RETRIEVERS: Final = tuple(f"{_TOKENS}.{kind}JwtRetriever" for kind in ("Default", "ClientCredentials", "File"))


class TlsNetwork(TcpNetwork):
    """A TCP network whose outgoing connections use a listener's TLS settings."""

    def __init__(self, config: BrokerConfig, listener: str, clock: Clock) -> None:
        from klamm.server.security.tls.context import CurrentTls, Stores
        from klamm.server.security.tls.stores import settings_of

        self.listener = listener
        self.current = CurrentTls(settings_of(config, listener), clock, Stores.client_context)

    async def connect(self, factory: Callable[[], BaseProtocol], host: str, port: int) -> None:
        self.tls = self.current.context()
        await super().connect(factory, host, port)


def follow_stores(broker: Broker) -> None:
    """Make new connections to other nodes use the key and trust stores from the dynamic settings."""
    for channels in (broker.controller.channels, *([broker.channels] if broker.lifecycle is not None else [])):
        if isinstance(network := broker.runtime.unwatched(channels.network), TlsNetwork):
            network.current.follow(broker, broker.config.of_listener(network.listener))


def channels_to_brokers(config: BrokerConfig, network: Network, runtime: Runtime) -> Channels:
    """Return the channel factory for the inter-broker listener. Raises ConfigError."""
    return _channels(config, network, runtime, config.listeners.inter_broker, _BETWEEN_BROKERS)


def channels_to_controllers(config: BrokerConfig, network: Network, runtime: Runtime) -> Channels:
    """Return the channel factory for the first controller listener. Raises ConfigError."""
    listeners = config.listeners
    if not listeners.controller_names:
        return Channels(runtime.watched(network), runtime.clock)
    return _channels(config, network, runtime, listeners.controller_names[0], _TO_CONTROLLERS)


def _channels(
    config: BrokerConfig, network: Network, runtime: Runtime, listener: str, mechanism_setting: str
) -> Channels:
    settings, login = config.of_listener(listener), None
    if settings.protocol.endswith("SSL"):
        network = TlsNetwork(config, listener, runtime.clock)
    if settings.protocol.startswith("SASL_"):
        try:
            login = _login(config, settings.of(config.string(mechanism_setting)), runtime, mechanism_setting)
        except ConfigError as error:
            # A single node connects to no other node, so it can do without a login.
            if config.quorum_voters.keys() == {config.node_id}:
                log.warning("this node cannot authenticate to nodes that join it: %s", error)
            elif not is_standalone(config):
                raise
    return Channels(runtime.watched(network), runtime.clock, login)


def _login(config: BrokerConfig, settings: ListenerSettings, runtime: Runtime, mechanism_setting: str) -> Login:
    """Return this node's credentials from the listener's login module. Raises ConfigError."""
    from klamm.client.sasl_login import PLAIN, SCRAM_HASHES, SaslLogin
    from klamm.server.security.sasl.jaas import login_modules, options_of

    available = (PLAIN, *SCRAM_HASHES, OAUTHBEARER)
    if settings.mechanism not in available:
        raise ConfigError(mechanism_setting, settings.mechanism, f"one of {', '.join(available)}")
    modules = login_modules(settings, config.java_properties)
    if settings.mechanism == OAUTHBEARER:
        from klamm.server.security.sasl.token_login import TokenLogin

        options = options_of(modules, "OAuthBearerLoginModule")
        return TokenLogin(_token_settings(settings), options, config.java_properties, runtime)
    # As in Java, use the first credentials in the section, even if they belong to another mechanism's module.
    for _, options in modules:
        if "username" in options and "password" in options:
            is_token = options.get("tokenauth", "").lower() == "true"
            return SaslLogin(settings.mechanism, options["username"], options["password"], is_token=is_token)
    expected = "the options username and password, for connections to other nodes"
    raise ConfigError(settings.name(JAAS_CONFIG), None, expected)


def _token_settings(settings: ListenerSettings) -> dict[str, str]:
    """Return the settings for the OAuth token issuer. Raises ConfigError.

    The result is empty if the listener uses unsecured tokens, which are Kafka's default.
    """
    from klamm.server.security.sasl.token_login import KEYS, URL

    handler = settings.get(LOGIN_HANDLER)
    if handler in (None, _UNSECURED):
        if settings.get(URL):
            log.warning(
                "%s has no effect without %s=%s", settings.name(URL), settings.name(LOGIN_HANDLER), _OF_ISSUER[0]
            )
        return {}
    if handler not in _OF_ISSUER:
        raise ConfigError(settings.name(LOGIN_HANDLER), handler, f"no value, or {_OF_ISSUER[0]}")
    if settings.get(_RETRIEVER) not in _RETRIEVERS:
        raise ConfigError(settings.name(_RETRIEVER), settings.get(_RETRIEVER), f"one of {', '.join(_RETRIEVERS)}")
    if not settings.get(URL):
        raise ConfigError(URL, None, "the address of the token issuer, for connections to other nodes")
    return {key: settings.get(key) or "" for key in KEYS}
