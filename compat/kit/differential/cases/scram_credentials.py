"""Cases for AlterUserScramCredentials and DescribeUserScramCredentials."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.run import Peer, Run
from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.kproto.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest

SHA_256, SHA_512 = 1, 2


def _added(name: str, mechanism: int = SHA_256, **changed: Any) -> dict[str, Any]:
    usual = {"iterations": 4096, "salt": b"salt", "salted_password": b"p" * 32}
    return {"name": name, "mechanism": mechanism, **usual, **changed}


def _removed(name: str, mechanism: int = SHA_256) -> dict[str, Any]:
    return {"name": name, "mechanism": mechanism}


def _alter(peer: Peer, note: str, added: list[dict[str, Any]], removed: list[dict[str, Any]] | None = None) -> None:
    peer.ask(AlterUserScramCredentialsRequest, 0, note, upsertions=added, deletions=removed or [])


def _describe(peer: Peer, note: str, *names: str) -> None:
    users = [{"name": name} for name in names] if names else None
    peer.ask(DescribeUserScramCredentialsRequest, 0, note, users=users)


def _life(run: Run, peer: Peer) -> None:
    _describe(run.client, "nobody yet")
    _alter(peer, "three", [_added("alice"), _added("alice", SHA_512), _added("bob", iterations=16384)])
    run.settle()
    _describe(run.client, "all")
    _describe(run.client, "some", "bob", "carol")
    _describe(run.client, "one twice", "bob", "bob")
    _describe(run.client, "no name", "")
    run.ask(DescribeUserScramCredentialsRequest, 0, "an empty list", users=[])
    _alter(peer, "change one, remove another", [_added("bob", iterations=5000)], [_removed("alice")])
    _alter(peer, "remove what is not there", [], [_removed("alice"), _removed("carol", SHA_512)])
    run.settle()
    _describe(run.client, "after changes")
    _alter(peer, "remove the rest", [], [_removed("alice", SHA_512), _removed("bob")])
    run.settle()
    _describe(run.client, "nobody left")


@case
def life(run: Run) -> None:
    _life(run, run.client)


@case
def life_on_controllers(run: Run) -> None:
    _life(run, run.controller())


@case
def odd_requests(run: Run) -> None:
    peer = run.client
    _alter(peer, "nothing", [])
    _alter(peer, "one", [_added("dave")])
    for note, row in (
        ("no name", _added("")),
        ("few iterations", _added("eve", iterations=4095)),
        ("many iterations", _added("eve", iterations=16385)),
        ("no salt", _added("eve", salt=b"")),
        ("no password", _added("eve", salted_password=b"")),
        ("short password", _added("eve", salted_password=b"p")),
        *((f"mechanism {value}", _added("eve", value)) for value in (0, 3, -1)),
    ):
        _alter(peer, f"add with {note}", [row, _added("fay")])
    for note, row in (
        ("no name", _removed("")),
        *((f"mechanism {value}", _removed("dave", value)) for value in (0, 3)),
    ):
        _alter(peer, f"remove with {note}", [], [row])
    _alter(peer, "add twice", [_added("gus"), _added("gus")])
    _alter(peer, "add with a name twice, in two mechanisms", [_added("gus"), _added("gus", SHA_512)])
    _alter(peer, "remove twice", [], [_removed("dave"), _removed("dave")])
    _alter(peer, "add and remove", [_added("dave")], [_removed("dave")])
    _alter(peer, "add and remove in two mechanisms", [_added("dave", SHA_512)], [_removed("dave")])
    _alter(peer, "one good, one bad", [_added("hal"), _added("ida", 9)], [_removed("joe")])
    run.settle()
    _describe(peer, "all")
    names = "dave", "fay", "gus", "hal"
    _alter(peer, "clear", [], [_removed(name, kind) for name in names for kind in (SHA_256, SHA_512)])
