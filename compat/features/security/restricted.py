"""Turns the rows of `restrictions.py` into listeners on two brokers: one for unprefixed settings, and one
for the rest.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from compat.features.security import restrictions as table
from compat.features.security.credentials import REFUSED, Credentials
from compat.features.security.restrictions import ALONE, CHANGED, JAAS_FILE, LISTENER, MECHANISM, NEW_LISTENER, Listener
from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.metadata.scram_keys import salted_password

_BROKER: Final = 4


def _listeners(is_alone: bool) -> Iterator[tuple[str, Listener]]:
    """Each with the form of its setting."""
    for row in table.RESTRICTIONS:
        for form in (*row.forms, *row.ignored):
            if (form == ALONE) is not is_alone:
                continue
            kind, settings, section = row.kind, {}, ""
            if form == JAAS_FILE:
                section = row.value
                kind = kind._replace(settings={k: v for k, v in kind.settings.items() if table.JAAS not in k})
            elif form == MECHANISM or (form == NEW_LISTENER and LISTENER not in row.forms):
                settings = {f"{kind.mechanism.lower()}.{row.key}": row.value}
            elif form != ALONE:
                settings = {row.key: row.value}
            names = (row.served, kind.user), (row.refused, REFUSED if form in row.forms else row.name)
            yield form, Listener(f"{row.key} on {kind.protocol}, {form}", kind, settings, names, section)
    yield from ((LISTENER, listener) for listener in ((table.SUPER_USERS,) if is_alone else table.LISTENERS))


class Restricted:
    """The settings of a broker whose first listener is PLAINTEXT on `port`, and the clients of its other listeners."""

    def __init__(self, credentials: Credentials, port: int, controller_port: int, *, is_alone: bool) -> None:
        self._credentials, self._port = credentials, port
        self._listeners = {f"l{number}": (*each, free_port()) for number, each in enumerate(_listeners(is_alone))}
        strict = {row.key: row.value for row in table.RESTRICTIONS if is_alone and ALONE in row.forms + row.ignored}
        static = table.LENIENT | strict
        self._added: dict[str, str] = {}
        self._changed: dict[str, str] = {}
        addresses = [f"PLAINTEXT://127.0.0.1:{port}", f"CONTROLLER://127.0.0.1:{controller_port}"]
        later: list[str] = []
        protocols = ["PLAINTEXT:PLAINTEXT", "CONTROLLER:PLAINTEXT"]
        sections = f"KafkaServer {{ {table.SECTION} }};\n"
        for name, (form, listener, own_port) in self._listeners.items():
            (later if form == NEW_LISTENER else addresses).append(f"{name}://127.0.0.1:{own_port}")
            protocols.append(f"{name}:{listener.kind.protocol}")
            given = {NEW_LISTENER: self._added, CHANGED: self._changed}.get(form, static)
            for key, value in {**listener.kind.settings, **listener.settings}.items():
                given[f"listener.name.{name}.{key}"] = value
            sections += f"{name}.KafkaServer {{ {listener.section} }};\n" if listener.section else ""
        self._added |= {"listeners": ",".join(addresses + later)} if later else {}
        static |= {"listeners": ",".join(addresses), "listener.security.protocol.map": ",".join(protocols)}
        static |= {
            "advertised.listeners": addresses[0],
            "num.network.threads": "1",
            "process.roles": "broker,controller",
        }
        static |= {"node.id": "1", "controller.listener.names": "CONTROLLER"}
        static |= {"controller.quorum.bootstrap.servers": f"127.0.0.1:{controller_port}"}
        self.settings = self._with_folder(static)
        folder = credentials.folder
        (jaas := folder / f"jaas-{port}.conf").write_text(sections)
        self.java_options = [
            f"-Djava.security.auth.login.config={jaas}",
            "-Dapp.password=from-java",
            f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{folder}/all.json,file:{folder}/first.json",
        ]

    def _with_folder(self, settings: Mapping[str, str]) -> dict[str, str]:
        return {name: value.replace("@DIR@", str(self._credentials.folder)) for name, value in settings.items()}

    def differences(self) -> tuple[int, list[str]]:
        """Make the dynamic changes, and try all clients. Returns their number, and those with another result."""
        with WireClient(f"127.0.0.1:{self._port}") as wire:
            salted = salted_password(1, "secret", b"salt", 4096)
            user = AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
                name="app", mechanism=1, iterations=4096, salt=b"salt", salted_password=salted
            )
            request = AlterUserScramCredentialsRequest(deletions=[], upsertions=[user])
            assert not wire.ask(request, 0, AlterUserScramCredentialsResponse).results[0].error_code
            # A broker applies changes in their order, so all are in effect when the new listeners accept clients.
            for changes in filter(None, (self._changed, self._added)):
                assert (result := alter(wire, self._with_folder(changes))) == (0, None), result
        clients = [
            (listener, number, client, expected, port)
            for _, listener, port in self._listeners.values()
            for number, (client, expected) in enumerate(listener.names)
        ]
        with ThreadPoolExecutor(4) as pool:
            names = pool.map(lambda each: self._name(each[0], each[2], each[4]), clients)
            return len(clients), [
                f"{listener.what}, client {number}: {name!r} instead of {expected!r}"
                for (listener, number, _, expected, _), name in zip(clients, names, strict=True)
                if name != expected
            ]

    def _name(self, listener: Listener, client: table.Client, port: int) -> str:
        def name() -> str:
            try:
                return self._credentials.name_of(client, port, listener.kind.protocol, listener.kind.mechanism)
            except ConnectionRefusedError:
                return ""

        return wait_until(name, f"the listener for {listener.what}")


def alter(wire: WireClient, changes: Mapping[str, str | None]) -> tuple[int, str | None]:
    """Set settings of broker 1, or delete them with None. Returns the error code and its text."""
    kinds = IncrementalAlterConfigsRequest.AlterConfigsResource
    rows = [
        kinds.AlterableConfig(name=name, config_operation=int(value is None), value=value)
        for name, value in changes.items()
    ]
    resource = kinds(resource_type=_BROKER, resource_name="1", configs=rows)
    request = IncrementalAlterConfigsRequest(resources=[resource], validate_only=False)
    (result,) = wire.ask(request, 1, IncrementalAlterConfigsResponse).responses
    return result.error_code, result.error_message or None
