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
from klamm.presets.passwords import USER, passwords_from, stored_variable
from klamm.presets.preset import INTERNAL, MECHANISMS, login_settings
from klamm.presets.secure_folder import stored_secret
from klamm.server.config.authorizer_settings import CLASS_NAME, SUPER_USERS, is_open_by_default
from klamm.server.config.listener_settings import CLIENT_AUTH, JAAS_CONFIG, SERVER_HANDLER, ListenerSettings
from klamm.server.config.listeners import CONTROLLER_NAMES, LISTENERS, PLAINTEXT, PROTOCOL_MAP, split_protocol_map
from klamm.server.config.sources.profiles import CONTROLLER
from klamm.server.config.values import split_list
from klamm.server.security.node_secret import NODE_PRINCIPAL, NODE_USER, VARIABLE, node_login, only_for_nodes

_CONTROLLER_LOGIN: Final = "listener.name.controller.plain.sasl.jaas.config"
"""The setting that holds the password with which nodes log in to a controller."""
_TIMEOUT_S: Final = 5.0


def hidden_values(
    names: Sequence[str], shown: Mapping[str, str], options: HandOverOptions, target: TargetCluster
) -> dict[str, str]:
    """Return the values of the settings `names`, which DescribeConfigs hides.

    Adds an obstacle if a value cannot be found. `shown` has the broker's settings that DescribeConfigs does show.
    """
    known = _local_values(shown, options, target)
    lacks_login = _CONTROLLER_LOGIN in names and _CONTROLLER_LOGIN not in known
    may_use_node_secret = lacks_login and _protocol(shown, CONTROLLER) == "SASL_PLAINTEXT"
    if may_use_node_secret and (secret := _accepted_secret(options, target)):
        lacks_super_users = SUPER_USERS in names and SUPER_USERS not in known
        folders = [folder for folder in options.secure_dirs if stored_secret(folder) == secret] or options.secure_dirs
        passwords = passwords_from(next(filter(None, map(stored_variable, folders)), {}))
        of_preset = _preset_values(shown, lacks_super_users, passwords, target)
        node_logins = only_for_nodes([INTERNAL, CONTROLLER], secret, {})
        known = of_preset | known | node_logins

    missing = [name for name in names if name not in known]
    if missing:
        remedy = "name the file of an old node with --old-config, or use --override KEY=VALUE"
        if may_use_node_secret and _CONTROLLER_LOGIN in missing:
            remedy += (
                f". After `klamm start --secure`, name its folder with --secure-dir instead; after `--brokers` with "
                f"ACLs, start klamm and this command with the same {VARIABLE}"
            )
        target.refuse(f"brokers do not show the value of {', '.join(missing)}: {remedy}")
    return {name: known[name] for name in names if name in known}


def _local_values(shown: Mapping[str, str], options: HandOverOptions, target: TargetCluster) -> dict[str, str]:
    """Return the settings from an earlier hand-over, `--old-config` and `--override`. The later source wins."""
    values: dict[str, str] = {}
    if log_dirs := split_list(shown.get("log.dirs", "")):
        values.update(earlier_settings(log_dirs[0], target.cluster_id))
    values.update(options.old_settings)
    values.update(options.overrides)
    return values


def _accepted_secret(options: HandOverOptions, target: TargetCluster) -> str:
    """Return the password with which nodes log in to each other as the user `klamm-node`, or "" if it is not found.

    The passwords that are known on this machine are tried until an old controller accepts one.
    """
    stored_secrets = [stored_secret(folder) for folder in options.secure_dirs]
    for secret in [options.node_secret, *stored_secrets]:
        if secret and _is_accepted(secret, target.old_controllers):
            return secret
    return ""


def _is_accepted(secret: str, controllers: Sequence[str]) -> bool:
    """Return whether the first controller that answers accepts the node password `secret`."""
    for address in controllers:
        try:
            with WireClient(address, _TIMEOUT_S, "klamm") as controller:
                controller.authenticate(node_login(secret))
        except KafkaError:
            return False
        except (OSError, ProtocolError):
            continue
        return True
    return False


def _preset_values(
    shown: Mapping[str, str], lacks_super_users: bool, passwords: Mapping[str, str], target: TargetCluster
) -> dict[str, str]:
    """Reconstruct the hidden settings of a broker that was started with `klamm start --secure`.

    Returns {} if the broker's listeners are not those that `--secure` sets up.
    """
    if shown.get("inter.broker.listener.name") != INTERNAL:
        return {}
    # `--secure` puts the client listener first, and names it after its protocol.
    protocol = next(iter(addresses_in(shown[LISTENERS])))
    mechanism = shown.get("sasl.enabled.mechanisms", "")
    has_login = protocol.startswith("SASL_") and mechanism in MECHANISMS.values()
    requires_certificate = shown.get("ssl.client.auth", "").lower() == "required"
    user = f"User:{USER}" if has_login or requires_certificate else ANONYMOUS
    if lacks_super_users or mechanism == "PLAIN":
        target.note(
            f"the users are those of --secure, with {user} as the super user: if klamm was started with another "
            f"{SUPER_USERS} or login module, repeat that with --override"
        )
    if mechanism == "OAUTHBEARER":
        target.note("the address for tokens ends with klamm: clients need another issuer for the same keys afterwards")
    values = {SUPER_USERS: user}
    if has_login:
        values.update(login_settings(protocol, mechanism, passwords))
    return values


def admit_nodes(settings: dict[str, str]) -> None:
    """If the nodes log in to each other as the user `klamm-node`, add that user to the super users.

    `klamm start` does the same.
    """
    if _has_authorizer(settings) and f'username="{NODE_USER}"' in settings.get(_CONTROLLER_LOGIN, ""):
        distinct_users = dict.fromkeys([*_super_users(settings), NODE_PRINCIPAL])
        settings[SUPER_USERS] = ";".join(distinct_users)


def name_handlers(settings: dict[str, str]) -> None:
    """Set each SASL server callback handler under its full setting name, which has the listener and mechanism prefix.

    klamm also accepts the setting without the prefix, but Kafka would ignore it and then accept unsigned tokens.
    """
    for name in addresses_in(settings[LISTENERS]):
        _, *mechanisms = _listener(settings, name).with_mechanisms()
        for mechanism in mechanisms:
            if handler := settings.get(mechanism.name(SERVER_HANDLER)):
                full_name, *_ = mechanism.forms(SERVER_HANDLER)
                settings[full_name] = handler


def check_access(client: Client, settings: Mapping[str, str], options: HandOverOptions, target: TargetCluster) -> None:
    """Add an obstacle if the old nodes, which have these settings, would not let a new node join."""
    _check_controller_reachable(settings, options, target)
    are_nodes_anonymous = _are_nodes_anonymous(settings)
    if target.obstacles or not _has_authorizer(settings) or not are_nodes_anonymous:
        return
    if not _may_anonymous_join(client, settings):
        target.refuse(
            f"nodes are {ANONYMOUS} on a PLAINTEXT listener, and the ACLs would refuse them: start the old nodes with "
            f"that user in {SUPER_USERS}, or with TLS or SASL between nodes"
        )


def _check_controller_reachable(settings: Mapping[str, str], options: HandOverOptions, target: TargetCluster) -> None:
    name = _controller_listeners(settings)[0]
    address = addresses_in(settings.get(LISTENERS, "")).get(name)
    is_added_by_klamm = address is not None and not address.port  # the user has configured no controller listener
    if options.hosts and not is_added_by_klamm:
        return  # the new nodes run on other machines, which may reach what this one cannot
    if any(_listens(controller) for controller in target.old_controllers):
        return
    where = ", ".join(target.old_controllers) or "any address"
    obstacle = (
        f"this machine reaches no controller at {where}: start the old nodes with a controller listener that it "
        f"can reach in `listeners`, such as {name}://127.0.0.1:9093"
    )
    if is_added_by_klamm:
        obstacle += ". klamm opens none by itself beside a listener with TLS or SASL"
    target.refuse(obstacle)


def _are_nodes_anonymous(settings: Mapping[str, str]) -> bool:
    """Return whether nodes use a PLAINTEXT listener to reach the controllers or the brokers."""
    for_controllers = _controller_listeners(settings)[0]
    for_brokers = settings.get("inter.broker.listener.name")
    if not for_brokers:
        for_brokers = settings.get("security.inter.broker.protocol", PLAINTEXT)
    return PLAINTEXT in (_protocol(settings, for_controllers), _protocol(settings, for_brokers.upper()))


def _may_anonymous_join(client: Client, settings: Mapping[str, str]) -> bool:
    """Return whether the authorizer lets the anonymous user send the requests of a node."""
    if ANONYMOUS in _super_users(settings):
        return True
    acls = client.run(list_acls([Acl("CLUSTER")]))
    if not acls:
        return is_open_by_default(settings)
    return any(_allows_anonymous_node(acl) for acl in acls)


def _allows_anonymous_node(acl: Acl) -> bool:
    return (
        acl.permission == "ALLOW"
        and acl.principal in (ANONYMOUS, "User:*")
        and acl.operation in ("ALL", "CLUSTER_ACTION")
    )


def check_quorum(controllers: Sequence[Mapping[str, str]], target: TargetCluster) -> None:
    """Add an obstacle if the new controllers would not treat each other as super users.

    Controllers serve only super users until they have loaded the ACLs, and they cannot load the ACLs before they have
    elected a leader.
    """
    if len(controllers) <= 1 or target.obstacles:
        return
    for settings in controllers:
        if not _has_authorizer(settings):
            continue
        user = _controller_user(settings)
        if user is None:
            target.note(f"the users of the new controllers must be in {SUPER_USERS}, or they cannot start again")
        elif user not in _super_users(settings):
            also = ", which exempts anonymous clients from ACLs too" if user == ANONYMOUS else ""
            target.refuse(
                f"the new controllers could not elect a leader after a restart, as they are {user} to each other: add "
                f"that to {SUPER_USERS} with --override{also}, or use --controllers 1"
            )


def _controller_user(settings: Mapping[str, str]) -> str | None:
    """Return the principal that a controller has on other controllers, or None if its settings do not show it."""
    listener = _listener(settings, _controller_listeners(settings)[0])
    if listener.protocol == PLAINTEXT:
        return ANONYMOUS
    if listener.protocol == "SSL" and listener.get(CLIENT_AUTH) == "none":
        return ANONYMOUS
    mechanism = settings.get("sasl.mechanism.controller.protocol", "GSSAPI")
    login = settings.get(listener.of(mechanism).name(JAAS_CONFIG), "")
    if match := re.search(r'\busername\s*=\s*"([^"]+)"', login):
        return f"User:{match[1]}"
    return None


def _has_authorizer(settings: Mapping[str, str]) -> bool:
    return bool(settings.get(CLASS_NAME))


def _super_users(settings: Mapping[str, str]) -> list[str]:
    return [user.strip() for user in settings.get(SUPER_USERS, "").split(";") if user.strip()]


def _controller_listeners(settings: Mapping[str, str]) -> tuple[str, ...]:
    """Return the names of the controller listeners. Nodes connect to the first."""
    return split_list(settings[CONTROLLER_NAMES].upper())


def _listener(settings: Mapping[str, str], name: str) -> ListenerSettings:
    return ListenerSettings(settings, name, _protocol(settings, name))


def _protocol(settings: Mapping[str, str], listener: str) -> str:
    """Return a listener's security protocol. Unless it is mapped, that is its name, or PLAINTEXT for controllers."""
    default = PLAINTEXT if listener in _controller_listeners(settings) else listener
    return split_protocol_map(settings.get(PROTOCOL_MAP, "")).get(listener, default)


def _listens(address: str) -> bool:
    try:
        WireClient(address, _TIMEOUT_S).close()
    except OSError:
        return False
    return True
