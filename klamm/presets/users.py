"""Creates the test users of a `--secure` broker: their SCRAM credentials, or a token issuer for them.

It also replaces stored passwords that the manual publishes.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from klamm.kproto import errors
from klamm.kproto.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from klamm.log.disk.disk import RealDisk
from klamm.metadata.scram_keys import ITERATIONS_MIN, MECHANISMS, keys_of, salted_password
from klamm.presets.passwords import PUBLISHED
from klamm.presets.preset import SCRAM_MECHANISM
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.server.config.sources.profiles import DEFAULT_HOST

if TYPE_CHECKING:
    from klamm.kproto.formats.metadata_records import UserScramCredentialRecord
    from klamm.presets.token_issuer import TokenIssuer
    from klamm.runtime.entropy import Entropy
    from klamm.server.broker import Broker

log = logging.getLogger(__name__)

_MARKER: Final = "klamm.users"
_MECHANISM: Final = MECHANISMS[SCRAM_MECHANISM]
_ATTEMPTS: Final = 100
_RETRY_S: Final = 0.1


async def start_issuer(folder: Path, host: str = DEFAULT_HOST, passwords: Mapping[str, str] = PUBLISHED) -> TokenIssuer:
    """Start a token issuer for the presets' users."""
    from klamm.presets.token_issuer import TokenIssuer

    issuer = TokenIssuer(folder, passwords, TcpNetwork(), SystemClock(asyncio.get_running_loop()))
    await issuer.start(host)
    return issuer


async def set_passwords(
    broker: Broker, passwords: Mapping[str, str], published: Mapping[str, str] = PUBLISHED, mechanism: int = _MECHANISM
) -> None:
    """Store the given passwords, and delete other users who have a published one. Raises KafkaError."""
    stored = broker.metadata.image.scram_credentials
    changed = {name: word for name, word in passwords.items() if not _has_password(stored.get((mechanism, name)), word)}
    request = scram_credentials(broker.entropy, changed, mechanism=mechanism)
    request.deletions = [
        AlterUserScramCredentialsRequest.ScramCredentialDeletion(name=name, mechanism=mechanism)
        for name, word in published.items()
        if name not in passwords and _has_password(stored.get((mechanism, name)), word)
    ]
    if request.upsertions or request.deletions:
        await _store(broker, request)


async def _store(broker: Broker, request: AlterUserScramCredentialsRequest) -> None:
    """Make the changes. Raises KafkaError. This API reports errors only by user, so the channel does not retry them."""
    for _ in range(_ATTEMPTS):
        response = cast("AlterUserScramCredentialsResponse", await broker.controller.send(request).future())
        if all(row.error_code != errors.NOT_CONTROLLER for row in response.results):
            break
        await asyncio.sleep(_RETRY_S)
    for row in response.results:
        if row.error_code not in (errors.NONE, errors.RESOURCE_NOT_FOUND):  # another node may have deleted the user
            cause = row.error_message or errors.name_of(row.error_code)
            raise errors.KafkaError(row.error_code, f"the SCRAM user {row.user} cannot be changed: {cause}")


async def replace_bitnami_password(broker: Broker, configured: Mapping[tuple[str, str], str]) -> None:
    """Replace the stored default password of Bitnami's image with those in its variables. Raises KafkaError.

    `configured` has the passwords of the image's variables, by (mechanism, user). Other stored passwords stay.
    """
    from klamm.server.config.sources.bitnami import CONTROLLER_USER, DEFAULT_PASSWORD, DEFAULT_USERS

    stored = broker.metadata.image.scram_credentials
    removable = DEFAULT_USERS if broker.config.is_broker else {CONTROLLER_USER}  # it may not know the brokers' users
    for name in sorted({name for (name, _), password in configured.items() if password != DEFAULT_PASSWORD}):
        mechanism = MECHANISMS[name]
        given = {user: password for (each, user), password in configured.items() if each == name}
        outdated = {
            user: DEFAULT_PASSWORD
            for user in given.keys() | removable
            if given.get(user) != DEFAULT_PASSWORD and _has_password(stored.get((mechanism, user)), DEFAULT_PASSWORD)
        }
        if not outdated:
            continue
        # If the variables no longer name a default user, their new users take its place.
        is_renamed = not outdated.keys() <= given.keys()
        passwords = {
            user: password
            for user, password in given.items()
            if user in outdated or (is_renamed and (mechanism, user) not in stored)
        }
        try:
            await set_passwords(broker, passwords, outdated, mechanism)
        except errors.KafkaError as error:
            way_out = (
                "With ACLs, grant this node's principal Alter on the cluster,"
                " or add that principal to super.users on the controllers and restart them"
            )
            problem = f"a {name} user still has the default password of Bitnami's image, because {error.message}"
            raise errors.KafkaError(error.code, f"{problem.rstrip('.')}. {way_out}") from None
        message = "%s: the default password of %s is removed, and %s got the password in the variables"
        log.warning(message, name, ", ".join(sorted(outdated)), ", ".join(passwords) or "no user")


async def create_users(broker: Broker, directory: str | None) -> None:
    """Create the SCRAM users with their published passwords once, so that deleted users stay deleted.

    Raises KafkaError. A marker file in `directory` records that they were created.
    `directory` is None if the cluster is never restarted.
    """
    marker = None if directory is None else os.path.join(directory, _MARKER)
    content, disk = f"{broker.cluster_id}\n".encode(), RealDisk()
    if marker is not None and disk.exists(marker) and disk.read(marker) == content:
        return
    stored = broker.metadata.image.scram_credentials
    # A stored cluster may have the users without the marker, so also check whether any of the users exists.
    if not any(_has_password(stored.get((_MECHANISM, name)), password) for name, password in PUBLISHED.items()):
        await _store(broker, scram_credentials(broker.entropy, PUBLISHED, {name for _, name in stored}))
    if marker is not None:
        disk.write_atomic(marker, content)


def _has_password(user: UserScramCredentialRecord | None, password: str) -> bool:
    if user is None or user.iterations != ITERATIONS_MIN:
        return False
    salted = salted_password(user.mechanism, password, bytes(user.salt), user.iterations)
    stored_key, _ = keys_of(user.mechanism, salted)
    return stored_key == bytes(user.stored_key)


def scram_credentials(
    entropy: Entropy, passwords: Mapping[str, str], existing: Collection[str] = (), mechanism: int = _MECHANISM
) -> AlterUserScramCredentialsRequest:
    """Build the request that creates or updates users.

    Users in `existing` are skipped, even if their credential is for another SCRAM mechanism.
    """
    row = AlterUserScramCredentialsRequest.ScramCredentialUpsertion
    rows = []
    for name, password in passwords.items():
        if name in existing:
            log.info("user %s exists already, and keeps the stored password", name)
            continue
        salt = entropy.uuid()
        salted = salted_password(mechanism, password, salt, ITERATIONS_MIN)
        rows.append(row(name=name, mechanism=mechanism, iterations=ITERATIONS_MIN, salt=salt, salted_password=salted))
    return AlterUserScramCredentialsRequest(deletions=[], upsertions=rows)
