"""Judges whether other machines could log in with a password that the manual publishes."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping

from klamm.findings import Finding, Kind
from klamm.presets.passwords import PUBLISHED, VARIABLE
from klamm.presets.preset import PLAIN, relies_on_passwords
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.listener_settings import CLIENT_AUTH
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
    in_scram = {mechanism for (mechanism, _), password in config.scram_users.items() if password == DEFAULT_PASSWORD}
    for endpoint in (*config.listeners.broker, *config.listeners.controller):
        listener, *logins = config.of_listener(endpoint.name).with_mechanisms()
        if is_loopback(endpoint.host) or (listener.protocol == "SASL_SSL" and listener.get(CLIENT_AUTH) == "required"):
            continue
        modules = " ".join(login.texts.get(login.name("sasl.jaas.config"), "") for login in logins)
        is_in_module = re.search(rf'user_\S+="{DEFAULT_PASSWORD}"', modules)
        if is_in_module or any(login.mechanism in in_scram for login in logins):
            yield Finding(
                Kind.PUBLIC_PASSWORDS,
                f"the listener {endpoint.name} accepts the default password of Bitnami's image, so anyone who can "
                f"reach {endpoint.host or 'all interfaces'} could log in. Choose your own in KAFKA_CLIENT_PASSWORDS, "
                "KAFKA_INTER_BROKER_PASSWORD and KAFKA_CONTROLLER_PASSWORD",
            )
            return
