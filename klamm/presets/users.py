"""The users of protected brokers: SCRAM credentials, and an issuer of tokens."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING

from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.metadata.scram_keys import ITERATIONS_MIN, MECHANISMS, salted_password
from klamm.presets.preset import USERS, Preset
from klamm.seams import SystemClock, TcpNetwork
from klamm.server.config.profiles import DEFAULT_HOST

if TYPE_CHECKING:
    from klamm.presets.token_issuer import TokenIssuer
    from klamm.seams import Entropy
    from klamm.server.broker import Broker

log = logging.getLogger(__name__)


async def start_issuer(folder: Path, host: str = DEFAULT_HOST) -> TokenIssuer:
    """An issuer of tokens for the users of the presets."""
    from klamm.presets.token_issuer import TokenIssuer

    issuer = TokenIssuer(folder, USERS, TcpNetwork(), SystemClock(asyncio.get_running_loop()))
    await issuer.start(host)
    return issuer


async def create_users(broker: Broker, chosen: Preset) -> None:
    """Create the SCRAM users that the cluster does not have. Raises KafkaError."""
    if chosen.scram_users:
        existing = {name for _, name in broker.metadata.image.scram_credentials}
        await broker.controller.send(scram_credentials(broker.entropy, chosen, existing)).future()


def scram_credentials(
    entropy: Entropy, chosen: Preset, existing: Collection[str] = ()
) -> AlterUserScramCredentialsRequest:
    """The request that creates the users, except `existing` ones.

    These keep their passwords, and get no published one for another mechanism.
    """
    mechanism = MECHANISMS[chosen.mechanism]
    row = AlterUserScramCredentialsRequest.ScramCredentialUpsertion
    rows = []
    for name, password in chosen.scram_users.items():
        if name in existing:
            log.info("user %s exists already, and keeps the stored password", name)
            continue
        salt = entropy.uuid()
        salted = salted_password(mechanism, password, salt, ITERATIONS_MIN)
        rows.append(row(name=name, mechanism=mechanism, iterations=ITERATIONS_MIN, salt=salt, salted_password=salted))
    return AlterUserScramCredentialsRequest(deletions=[], upsertions=rows)
