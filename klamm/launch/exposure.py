"""Judges whether other machines could log in with a password that the manual publishes."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from klamm.findings import Finding, Kind
from klamm.presets.passwords import PUBLISHED, VARIABLE
from klamm.presets.preset import PLAIN, relies_on_passwords
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.listener_settings import CLIENT_AUTH, ListenerSettings
from klamm.server.config.listeners import LISTENERS
from klamm.server.config.sources.bitnami import DEFAULT_PASSWORD
from klamm.server.config.sources.environment import is_in_container
from klamm.system.addresses import address_parts, is_loopback


def judge_passwords(
    kinds: Collection[str],
    passwords: Mapping[str, str],
    host: str,
    overrides: Mapping[str, str],
    environ: Mapping[str, str],
) -> Iterator[Finding]:
    """Judge the client listener, which is on `host` unless `overrides` has other listeners."""
    # A container must listen on all interfaces. Who can reach it is decided where its ports are published.
    if is_in_container(environ) or not relies_on_passwords(kinds):
        return
    listeners = [entry.partition("://") for entry in overrides.get(LISTENERS, "").split(",")]
    hosts = [host, *(address_parts(address)[0] for name, _, address in listeners if "SASL" in name.upper())]
    exposed = [each or "all interfaces" for each in hosts if not is_loopback(each)]
    logins = [text for name, text in overrides.items() if name.endswith(".plain.sasl.jaas.config")]
    in_use = " ".join(logins) if logins and PLAIN in kinds else " ".join(passwords.values())
    if exposed and any(word in in_use for word in PUBLISHED.values()):
        yield Finding(
            Kind.PUBLIC_PASSWORDS,
            f"--secure has passwords that the manual publishes, so anyone who can reach {exposed[0]} could log in. "
            f"Choose your own, as in {VARIABLE}=admin=PASSWORD",
        )


def judge_bitnami_password(config: BrokerConfig) -> Iterator[Finding]:
    """Judge the listeners of a node that the variables of Bitnami's image configure outside a container."""
    for endpoint in (*config.listeners.broker, *config.listeners.controller):
        listener, *logins = config.of_listener(endpoint.name).with_mechanisms()
        if is_loopback(endpoint.host) or (listener.protocol == "SASL_SSL" and listener.get(CLIENT_AUTH) == "required"):
            continue
        if any(DEFAULT_PASSWORD in _passwords_of(config, login) for login in logins):
            sources = " and ".join(sorted(config.with_default_password)) or "its JAAS configuration"
            yield Finding(
                Kind.PUBLIC_PASSWORDS,
                f"the listener {endpoint.name} accepts the default password of Bitnami's image, so anyone who can "
                f"reach {endpoint.host or 'all interfaces'} could log in. Choose your own in {sources}",
            )
            return


def _passwords_of(config: BrokerConfig, login: ListenerSettings) -> list[str]:
    """Return the configured passwords that a listener accepts with one mechanism. Raises ConfigError."""
    from klamm.server.security.sasl.jaas import login_modules, options_of

    if login.mechanism != "PLAIN":
        return [password for (mechanism, _), password in config.scram_users.items() if mechanism == login.mechanism]
    options = options_of(login_modules(login, config.java_properties), "PlainLoginModule")
    return [password for name, password in options.items() if name.startswith("user_")]
