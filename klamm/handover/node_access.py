"""Finds the secrets and authorizer settings that new nodes need to join the cluster and accept the same clients.

DescribeConfigs hides the values of these settings, so they come from local files or from the user.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from klamm.client.acls import Acl, list_acls
from klamm.client.blocking import Client
from klamm.client.wire_client import WireClient
from klamm.handover.folder import addresses_in, earlier_settings
from klamm.handover.options import HandOverOptions, TargetCluster
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.request import ANONYMOUS
from klamm.presets.preset import INTERNAL, MECHANISMS, USER, login_settings
from klamm.presets.secure_folder import stored_secret
from klamm.server.config.authorizer_settings import CLASS_NAME, SUPER_USERS, is_open_by_default
from klamm.server.config.listener_settings import CLIENT_AUTH, JAAS_CONFIG, SERVER_HANDLER, ListenerSettings
from klamm.server.config.listeners import CONTROLLER_NAMES, LISTENERS, PLAINTEXT, PROTOCOL_MAP, split_protocol_map
from klamm.server.config.sources.profiles import CONTROLLER
from klamm.server.config.values import split_list
from klamm.server.security.node_secret import NODE_PRINCIPAL, NODE_USER, VARIABLE, node_login, only_for_nodes

_LOGIN: Final = "listener.name.controller.plain.sasl.jaas.config"
_TIMEOUT_S: Final = 5.0


def hidden_values(
    names: Sequence[str], shown: Mapping[str, str], options: HandOverOptions, target: TargetCluster
) -> dict[str, str]:
    """Return the values of the settings `names`, which DescribeConfigs hides.

    Adds an obstacle if a value cannot be found. `shown` has the broker's settings that DescribeConfigs does show.
    """
    log_dirs = split_list(shown.get("log.dirs", ""))
    known = earlier_settings(log_dirs[0], target.cluster_id) if log_dirs else {}
    known |= {**options.old_settings, **options.overrides}
    is_by_secret = _LOGIN in names and _LOGIN not in known and _protocol(shown, CONTROLLER) == "SASL_PLAINTEXT"
    if is_by_secret and (secret := _accepted_secret(options, target)):
        known = _of_preset(shown, SUPER_USERS in names and SUPER_USERS not in known, target) | known
        known |= only_for_nodes([INTERNAL, CONTROLLER], secret, {})
    if missing := [name for name in names if name not in known]:
        remedy = "name the file of an old node with --old-config, or use --override KEY=VALUE"
        if is_by_secret and _LOGIN in missing:
            remedy += (
                f". After `klamm start --secure`, name its folder with --secure-dir instead; after `--brokers` with "
                f"ACLs, start klamm and this command with the same {VARIABLE}"
            )
        target.refuse(f"brokers do not show the value of {', '.join(missing)}: {remedy}")
    return {name: known[name] for name in names if name in known}


def _accepted_secret(options: HandOverOptions, target: TargetCluster) -> str:
    """Return the password with which nodes log in to each other as the user `klamm-node`, or "" if it is not found.

    The passwords that are known on this machine are tried until an old controller accepts one.
    """
    for secret in filter(None, (options.node_secret, *map(stored_secret, options.secure_dirs))):
        for address in target.old_controllers:
            try:
                with WireClient(address, _TIMEOUT_S, "klamm") as controller:
                    controller.authenticate(node_login(secret))
            except KafkaError:
                break
            except (OSError, ProtocolError):
                continue
            return secret
    return ""


def _of_preset(shown: Mapping[str, str], needs_super_users: bool, target: TargetCluster) -> dict[str, str]:
    """Reconstruct the hidden settings of a broker that was started with `klamm start --secure`.

    Returns {} if the broker's listeners are not those that `--secure` sets up.
    """
    if shown.get("inter.broker.listener.name") != INTERNAL:
        return {}
    protocol, mechanism = next(iter(addresses_in(shown[LISTENERS]))), shown.get("sasl.enabled.mechanisms", "")
    has_login = protocol.startswith("SASL_") and mechanism in MECHANISMS.values()
    user = f"User:{USER}" if has_login or shown.get("ssl.client.auth", "").lower() == "required" else ANONYMOUS
    if needs_super_users or mechanism == "PLAIN":
        target.note(
            f"the users are those of --secure, with {user} as the super user: if klamm was started with another "
            f"{SUPER_USERS} or login module, repeat that with --override"
        )
    if mechanism == "OAUTHBEARER":
        target.note("the address for tokens ends with klamm: clients need another issuer for the same keys afterwards")
    return {SUPER_USERS: user, **(login_settings(protocol, mechanism) if has_login else {})}


def admit_nodes(settings: dict[str, str]) -> None:
    """If the nodes log in to each other as the user `klamm-node`, add that user to the super users.

    `klamm start` does the same.
    """
    if settings.get(CLASS_NAME) and f'username="{NODE_USER}"' in settings.get(_LOGIN, ""):
        settings[SUPER_USERS] = ";".join(dict.fromkeys([*_super_users(settings), NODE_PRINCIPAL]))


def name_handlers(settings: dict[str, str]) -> None:
    """Set each SASL server callback handler under its full setting name, which has the listener and mechanism prefix.

    klamm also accepts the setting without the prefix, but Kafka would ignore it and then accept unsigned tokens.
    """
    for name in addresses_in(settings[LISTENERS]):
        for each in ListenerSettings(settings, name, _protocol(settings, name)).with_mechanisms()[1:]:
            if handler := settings.get(each.name(SERVER_HANDLER)):
                settings[each.forms(SERVER_HANDLER)[0]] = handler


def check_access(client: Client, settings: Mapping[str, str], options: HandOverOptions, target: TargetCluster) -> None:
    """Add an obstacle if the old nodes, which have these settings, would not let a new node join."""
    name = split_list(settings[CONTROLLER_NAMES].upper())[0]
    own = addresses_in(settings.get(LISTENERS, "")).get(name)
    is_added = own is not None and not own.port
    if (is_added or not options.hosts) and not any(map(_listens, target.old_controllers)):
        where = ", ".join(target.old_controllers) or "any address"
        target.refuse(
            f"this machine reaches no controller at {where}: start the old nodes with a controller listener that it "
            f"can reach in `listeners`, such as {name}://127.0.0.1:9093"
            + (". klamm opens none by itself beside a listener with TLS or SASL" if is_added else "")
        )
    between = settings.get("inter.broker.listener.name") or settings.get("security.inter.broker.protocol", PLAINTEXT)
    is_anonymous = PLAINTEXT in (_protocol(settings, name), _protocol(settings, between.upper()))
    if target.obstacles or not settings.get(CLASS_NAME) or not is_anonymous or ANONYMOUS in _super_users(settings):
        return
    acls = client.run(list_acls([Acl("CLUSTER")]))
    is_allowed = any(
        acl.principal in (ANONYMOUS, "User:*") and acl.operation in ("ALL", "CLUSTER_ACTION") for acl in acls
        if acl.permission == "ALLOW"
    )  # fmt: skip
    if not is_allowed and (acls or not is_open_by_default(settings)):
        target.refuse(
            f"nodes are {ANONYMOUS} on a PLAINTEXT listener, and the ACLs would refuse them: start the old nodes with "
            f"that user in {SUPER_USERS}, or with TLS or SASL between nodes"
        )


def check_quorum(controllers: Sequence[Mapping[str, str]], target: TargetCluster) -> None:
    """Add an obstacle if the new controllers would not treat each other as super users.

    Controllers serve only super users until they have loaded the ACLs, and they cannot load the ACLs before they have
    elected a leader.
    """
    for settings in controllers if len(controllers) > 1 and not target.obstacles else ():
        if not settings.get(CLASS_NAME):
            continue
        name, users = split_list(settings[CONTROLLER_NAMES].upper())[0], _super_users(settings)
        listener = ListenerSettings(settings, name, _protocol(settings, name))
        login = listener.of(settings.get("sasl.mechanism.controller.protocol", "GSSAPI")).name(JAAS_CONFIG)
        if listener.protocol == PLAINTEXT or (listener.protocol == "SSL" and listener.get(CLIENT_AUTH) == "none"):
            user = ANONYMOUS
        elif match := re.search(r'\busername\s*=\s*"([^"]+)"', settings.get(login, "")):
            user = f"User:{match[1]}"
        else:
            target.note(f"the users of the new controllers must be in {SUPER_USERS}, or they cannot start again")
            continue
        if user not in users:
            also = ", which exempts anonymous clients from ACLs too" if user == ANONYMOUS else ""
            target.refuse(
                f"the new controllers could not elect a leader after a restart, as they are {user} to each other: add "
                f"that to {SUPER_USERS} with --override{also}, or use --controllers 1"
            )


def _super_users(settings: Mapping[str, str]) -> list[str]:
    return [user.strip() for user in settings.get(SUPER_USERS, "").split(";") if user.strip()]


def _protocol(settings: Mapping[str, str], listener: str) -> str:
    default = PLAINTEXT if listener in split_list(settings[CONTROLLER_NAMES].upper()) else listener
    return split_protocol_map(settings.get(PROTOCOL_MAP, "")).get(listener, default)


def _listens(address: str) -> bool:
    try:
        WireClient(address, _TIMEOUT_S).close()
    except OSError:
        return False
    return True
