"""Starts klamm and real Kafka with the same secured listener, users and certificates."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from types import MappingProxyType
from typing import Any, NamedTuple

from compat.harness import providers
from compat.harness.connection import create_topic
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget, KlammTarget
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsResponse
from klamm.presets.passwords import PUBLISHED, USER
from klamm.presets.preset import Preset, parse_kinds, preset
from klamm.presets.snippets import librdkafka, properties
from klamm.presets.users import scram_credentials
from klamm.runtime.entropy import SystemEntropy

TOPICS = 14


class Secured(NamedTuple):
    """A running broker. `bootstrap`: the protected listener."""

    preset: Preset
    bootstrap: str
    folder: Path

    def login(self, topic: str, *, password: str = PUBLISHED[USER]) -> Path:
        """A file with all that the clients of this folder need. Without the right password, they are to be refused."""
        chosen, files = self.preset, self.preset.files
        has_certificate = files is not None and chosen.has_client_certificate and password == PUBLISHED[USER]
        wanted: dict[str, Any] = {
            "bootstrap": self.bootstrap,
            "topic": topic,
            "protocol": chosen.protocol,
            "ca": "" if files is None else str(files.authority),
            "certificate": str(files.client) if has_certificate and files is not None else "",
            "key": str(files.client_key) if has_certificate and files is not None else "",
            "mechanism": chosen.mechanism,
            "user": USER,
            "password": password,
            "token_url": chosen.token_url,
            "librdkafka": {
                name: value.replace(PUBLISHED[USER], password)
                for name, value in librdkafka(chosen, self.bootstrap).items()
                if has_certificate or name not in ("ssl.certificate.location", "ssl.key.location")
            },
        }
        path = self.folder / f"{topic}.json"
        path.write_text(json.dumps(wanted))
        text = properties(chosen, self.bootstrap).replace(PUBLISHED[USER], password)
        if not has_certificate:
            text = "".join(line for line in text.splitlines(True) if not line.startswith("ssl.keystore."))
        path.with_suffix(".properties").write_text(text)
        return path


@contextmanager
def secured(
    target_name: str, kinds: str, folder: Path, token_url: str = "", more: Mapping[str, str] = MappingProxyType({})
) -> Iterator[Secured]:
    """A broker with the settings that `klamm start --secure` has, and `more`.

    `token_url`: that of an issuer for the folder.
    """
    target = providers.make(target_name, {})
    assert isinstance(target, KafkaTarget | KlammTarget)
    port = free_port()
    chosen = preset(parse_kinds(kinds), folder / "secure", "127.0.0.1", port)
    settings = target.properties if isinstance(target, KafkaTarget) else target.overrides
    listeners = f"{settings['listeners']},{chosen.settings['listeners']}"
    # The target's own listeners stay open, for the set-up below.
    protocols = f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,{chosen.protocol}:{chosen.protocol}"
    settings.update(chosen.settings)
    if "super.users" in chosen.settings:
        settings["super.users"] += ";User:ANONYMOUS"
    settings.update(
        {
            "listeners": listeners,
            "listener.security.protocol.map": protocols,
            "inter.broker.listener.name": "PLAINTEXT",
            **more,
        }
    )
    if isinstance(target, KafkaTarget) and (url := chosen.settings.get("sasl.oauthbearer.jwks.endpoint.url")):
        target.allow_key_set(url)
    target.start()
    try:
        if chosen.has_scram_users:
            with WireClient(target.bootstrap) as client:
                client.ask(scram_credentials(SystemEntropy(), PUBLISHED), 0, AlterUserScramCredentialsResponse)
        for number in range(TOPICS):
            create_topic(target.bootstrap, f"t{number}")
        yield Secured(chosen._replace(token_url=token_url), f"127.0.0.1:{port}", folder)
        target.stop()
    finally:
        target.remove()
