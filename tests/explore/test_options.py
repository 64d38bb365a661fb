"""The options of `klamm explore` come from the command line and from a file. A bad one is an error before any run."""

from pathlib import Path

import pytest

from tests.explore.examples import run_command

SETTINGS = """\
command = "python shop.py --name 'Zoë Café'"
input = "curl -fs -d {item} localhost:{port}"
items = 9
start_timeout = "2m"
quiet = 2.5
ignore = "ticks"
registry = true
strict = false

[services]
mailer = ["python", "mailer app.py", 1]

[dependencies]
db = "[::1]:5432"

[env]
DATABASE_URL = "postgresql://{db}/shop"
DEBUG = true

[override]
num.partitions = 3
"""


class Begun(Exception):
    """The search would begin with the options in its argument."""


def begin(options, _):
    raise Begun(options)


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def options_of(*arguments):
    with pytest.raises(Begun) as begun:
        run_command(arguments, begin)
    return begun.value.args[0]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_the_file_is_read_as_editors_save_it(encoding, newline):
    Path("explore.toml").write_text(SETTINGS, encoding, newline=newline)
    options = options_of("--config", "explore.toml")
    assert options.services == {
        "application": ["python", "shop.py", "--name", "Zoë Café"],
        "mailer": ["python", "mailer app.py", "1"],
    }
    assert (options.input, options.items) == ("curl -fs -d {item} localhost:{port}", 9)
    assert (options.start_timeout_s, options.quiet_s, options.ignored, options.registry) == (120, 2.5, ["ticks"], True)
    assert (options.dependencies, options.settings) == ({"db": ("::1", 5432)}, {"num.partitions": "3"})
    assert options.variables == {"DATABASE_URL": "postgresql://{db}/shop", "DEBUG": "true"}


def test_the_command_line_overrides_the_file_and_adds_to_its_lists():
    Path("explore.toml").write_text(SETTINGS, "utf-8")
    arguments = ["--items", 2, "--ignore", "metrics", "--env", "DEBUG=0", "--service", "mailer=true", "--", "other"]
    options = options_of("--config", "explore.toml", *arguments)
    assert (options.items, options.quiet_s, options.ignored) == (2, 2.5, ["ticks", "metrics"])
    assert options.variables == {"DATABASE_URL": "postgresql://{db}/shop", "DEBUG": "0"}
    assert options.services == {"application": ["other"], "mailer": ["true"]}


def test_the_files_paths_and_commands_belong_to_its_folder_and_those_of_the_command_line_do_not():
    Path("shop").mkdir()
    Path("shop/explore.toml").write_text('command = "true"\nseed = "seed.toml"\n')
    for path, topic in ("shop/seed.toml", "near"), ("seed.toml", "far"):
        Path(path).write_text(f'[[topics]]\nname = "{topic}"\nrecords = [{{ value = 1 }}]\n')
    options = options_of("--config", "shop/explore.toml")
    assert ([*options.seed.records], options.directory) == (["near"], "shop")
    assert [*options_of("--config", "shop/explore.toml", "--seed", "seed.toml").seed.records] == ["far"]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"sead = 'a.toml'", "there is no key 'sead'; did you mean seed?"),
        (b"xyz = 1", "the keys are command, "),
        (b"items = 'six'", "--items: invalid int value: 'six'"),
        (b"strict = 'yes'", "strict must be true or false"),
        (b"input = true", "input must be a string or a number"),
        (b"seed = ['a.toml']", "seed must be a string or a number"),
        (b"command = 5", "command must be a string or a list of words"),
        (b'command = "python \'app"', "command: No closing quotation"),
        (b"services = ['a']", "services must be a table"),
        (b"[env]\nA = [1]", "env.A must be a string or a number"),
        (b"[env]\nA = 1\nseed = 'a.toml'", "seed is in the table [env]"),
        (b"[env]\nA = 1\nquick = true", "quick is in the table [env]"),
        (b"start-timeout = 1\nstart_timeout = 2", "start-timeout is set twice"),
        (b"quiet = 2s", "line 1"),
        (b"# caf\xe9\n", "save it with the encoding UTF-8"),
        (None, "No such file or directory"),
    ],
)
def test_a_bad_file_is_explained(capsys, content, message):
    if content is not None:
        Path("explore.toml").write_bytes(content)
    assert run_command(["--config", "explore.toml", "--", "true"], begin) == 2
    error = capsys.readouterr().err
    assert error.startswith("klamm: --config explore.toml: ") and message in error


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--input", "true", "--items", 0], "--items must be at least 1"),
        (["--items", 3], "--items has no effect without --input"),
        (["--input", ""], "--input needs a command"),
        (["--output", " "], "--output needs a command"),
        (["--budget", "long"], "--budget must be above 0"),
        (["--budget", "1m", "--replay", "broker-down"], "--budget has no effect with --replay"),
        (["--budget", "1m", "--quick"], "pass only one of them"),
        (["--fail-on", "untested"], "not 'untested'. For gaps, pass --strict"),
        (["--outage", 0], "--outage must be above 0"),
        (["--jobs", 2, "--port", 9092], "--jobs cannot be above 1"),
        (["--service", "python app.py"], "--service must have the form NAME=COMMAND"),
        (["--service", "mailer="], "--service mailer needs a command"),
        (["--service", "application=true"], "a name that no other service has"),
        (["--service", "mailer=python 'a"], "--service mailer: No closing quotation"),
        (["--env", "DEBUG"], "--env must have the form KEY=VALUE"),
        (["--dependency", "localhost:5432"], "--dependency must have the form NAME=HOST:PORT"),
        (["--dependency", "postgres://app:hunter2@db:5432"], "--dependency must have the form NAME=HOST:PORT"),
        (["--dependency", "port=localhost:5432"], "because {port} has a meaning already"),
        *(
            (["--dependency", f"db={address}"], "--dependency db needs an address of the form HOST:PORT")
            for address in ("localhost", "5432", "db:0", "db:65536", "[]:1", "http://db:80", "app:hunter2@db:5432")
        ),
        (["--json", "found", "--html", "./found"], "--json and --html need different files"),
        (["--html", "missing/found.html"], "cannot write missing/found.html"),
    ],
)
def test_a_bad_value_is_explained(capsys, arguments, message):
    assert run_command([*arguments, "--", "true"], begin) == 2
    error = capsys.readouterr().err
    assert message in error and "hunter2" not in error


def test_a_command_is_needed(capsys):
    assert run_command([], begin) == 2
    assert "give the application's command after --" in capsys.readouterr().err


def test_a_repeatable_option_beside_a_file_changes_no_other_option():
    Path("explore.toml").write_text('command = "true"')
    options = options_of("--config", "explore.toml", "--ignore", "ticks", "--fail-on", "blocked")
    assert (options.ignored, options.totals, options.variables) == (["ticks"], [], {})


def test_an_explicit_outage_limits_the_silence_of_a_dependency():
    assert [options_of(*words, "--", "true").stall_s for words in ([], ["--outage", "2"])] == [None, 2]
