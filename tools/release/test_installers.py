"""pip, pipx and uv install klamm from a checkout, a git URL and a wheel, and all of them see the same metadata.

CI uses each installer and each source once, with the locked versions; test_wheel.py has the case of plain pip. `--soak`
tries every combination with the newest installers and libraries, and `-s` prints the installers' versions.
"""

import email
import os
import shlex
import shutil
import sys
import sysconfig
import tarfile
import tomllib
import zipfile
from itertools import product

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tools.release import installed_broker
from tools.release.platforms import MUSL, PLATFORMS
from tools.release.programs import PINNED, ROOT, run, uv
from tools.release.pythons import VERSIONS

pytestmark = [pytest.mark.timeout(600), pytest.mark.posix("runs the README's shell commands")]

LOCK = PINNED / "development.txt"
CONSTRAINTS = ("PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT", "UV_CONSTRAINT", "UV_BUILD_CONSTRAINT")
HAS_COMPILER = shutil.which(os.environ.get("CC", "cc")) is not None
BUILD_FILES = ("pyproject.toml", "hatch_build.py", "README.md", "LICENSE", ".gitignore")
SOURCES = ("checkout", "git", "wheel")
TOOL = "uv/klamm"
PIPX = "pipx/venvs/klamm"
PROJECT = ".venv"
UV_CHECK = "uv pip check --python"
INSTALLERS = {
    # The command without its source, the environment that it creates, its check of dependencies, and who installs
    "pip": ("uv venv && pip --python .venv install", PROJECT, "pip --python .venv check", "pip"),
    "pipx-pip": ("pipx install --backend pip", PIPX, "pipx runpip klamm check", "pip"),
    "pipx-uv": ("pipx install --backend uv", PIPX, "pipx runpip klamm check", "uv"),
    "uv-tool": ("uv tool install", TOOL, f"{UV_CHECK} {TOOL}", "uv"),
    "uv-pip": ("uv venv && uv pip install --python .venv", PROJECT, f"{UV_CHECK} .venv", "uv"),
    "uv-add": ("uv init --bare --name shop && uv add --dev", PROJECT, f"uv sync --locked && {UV_CHECK} .venv", "uv"),
}  # fmt: skip


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A repository with the files that a wheel is built from, including their uncommitted changes."""
    folder = tmp_path_factory.mktemp("checkout")
    hatch = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["hatch"]
    wanted = [*hatch["build"]["targets"]["wheel"]["only-include"], *BUILD_FILES]
    listed = run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *wanted, cwd=ROOT)
    for name in listed.split("\0"):
        if (ROOT / name).is_file():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
    commit = "git init && git add . && git -c user.name=test -c user.email=test@example.com commit --message klamm"
    run("sh", "-c", commit, cwd=folder, env={"GIT_CONFIG_GLOBAL": os.devnull})
    return folder


def build(hook, source, folder, **variables):
    """Call a hook of the build backend, as an installer does, and return what it has built."""
    folder.mkdir(exist_ok=True)
    code = f"import hatchling.build as backend; print(backend.{hook}({str(folder)!r}))"
    return folder / run(sys.executable, "-c", code, cwd=source, env=variables).splitlines()[-1]


@pytest.fixture(scope="module")
def wheel(checkout, tmp_path_factory):
    return build("build_wheel", checkout, tmp_path_factory.mktemp("pure"), KLAMM_PURE_PYTHON="1")


@pytest.fixture(scope="module")
def sources(checkout, tmp_path_factory):
    native = build("build_wheel", checkout, tmp_path_factory.mktemp("native"))
    return {"checkout": str(checkout), "git": f"git+{checkout.as_uri()}", "wheel": str(native)}


def metadata(wheel):
    with zipfile.ZipFile(wheel) as archive:
        (name,) = (name for name in archive.namelist() if name.endswith(".dist-info/METADATA"))
        return archive.read(name).decode()


def set_up_installers(folder, *, is_locked):
    """Install pip, pipx and uv side by side, and return the variables of a shell that has them."""
    uv("venv", folder / "venv")
    versions = ("--constraints", LOCK.as_uri()) if is_locked else ("--upgrade",)
    uv("pip", "install", "--python", folder / "venv", *versions, "pip", "pipx", "uv")
    variables = {
        "PATH": f"{folder / 'venv/bin'}{os.pathsep}{os.environ['PATH']}",
        "PIP_CACHE_DIR": str(folder / "pip-cache"),
        "PIP_NO_COMPILE": "0",  # pip inverts this variable: 0 saves the time to compile bytecode
        "PYTHONDONTWRITEBYTECODE": "",  # or each call of pip would compile it again
        "UV_CACHE_DIR": str(folder / "uv-cache"),
        "UV_PYTHON": sys.executable,
        "UV_PYTHON_DOWNLOADS": "never",
        "UV_SYSTEM_CERTS": os.environ.get("UV_SYSTEM_CERTS", "1"),
    }
    return variables | dict.fromkeys(CONSTRAINTS, LOCK.as_uri()) if is_locked else variables


@pytest.fixture(scope="module")
def locked(tmp_path_factory):
    return set_up_installers(tmp_path_factory.mktemp("locked"), is_locked=True)


@pytest.fixture(scope="module")
def newest(tmp_path_factory):
    variables = set_up_installers(tmp_path_factory.mktemp("newest"), is_locked=False)
    print(run("sh", "-c", "pip --version && echo pipx $(pipx --version) && uv --version", env=variables))
    return variables


def shell(command, home, variables, cwd=None):
    """Run a command that installs only into `home`."""
    folders = {"PIPX_HOME": "pipx", "PIPX_SHARED_LIBS": "pipx/shared", "PIPX_BIN_DIR": "bin", "PIPX_MAN_DIR": "man"}
    folders |= {"PIPX_COMPLETION_DIR": "completions", "UV_TOOL_DIR": "uv", "UV_TOOL_BIN_DIR": "bin"}
    isolated = {variable: str(home / name) for variable, name in folders.items()}
    return run("/bin/sh", "-ec", command, cwd=cwd or home, env=variables | isolated)


def check_installation(installer, home, variables, wheel, *, is_native=HAS_COMPILER):
    _, environment, check, backend = INSTALLERS[installer]
    shell(check, home, variables)
    (installed,) = (home / environment).glob("lib/*/site-packages/klamm-*.dist-info")
    assert (installed / "INSTALLER").read_text().strip() == backend
    assert (installed / "METADATA").read_text("utf-8") == metadata(wheel)
    is_on = run(home / environment / "bin/python", "-Ic", "from klamm.native import IS_ON; print(IS_ON)")
    assert is_on.strip() == str(is_native)
    if CONSTRAINTS[0] in variables:
        check_locked_versions(installed)

    klamm = home / (".venv/bin/klamm" if environment == PROJECT else "bin/klamm")
    with installed_broker.broker([klamm], home / "broker") as ready:
        topic = ("orders", "-b", ready["bootstrap_servers"])
        run(klamm, "produce", *topic, "--compression", "lz4", text="tea " * 100 + "\n", cwd=home)
        assert run(klamm, "consume", *topic, "--exit", cwd=home) == "tea " * 100 + "\n"


def check_locked_versions(installed):
    """An installer that ignored the constraints would let a new release change this test's result."""
    pins = {line.partition(" ")[0] for line in LOCK.read_text().splitlines()}
    packages = (path.stem.split("-") for path in installed.parent.glob("*.dist-info") if path != installed)
    assert {f"{canonicalize_name(name)}=={version}" for name, version in packages} - pins == set()
    assert email.message_from_string((installed / "WHEEL").read_text())["Generator"].replace(" ", "==") in pins


def install(installer, source, home, variables):
    shell(f"{INSTALLERS[installer][0]} {shlex.quote(source)}", home, variables)


def test_the_readmes_first_command_works_beside_uv(locked, checkout, wheel, tmp_path):
    line = (ROOT / "README.md").read_text("utf-8").split("```bash\n")[1].splitlines()[0]
    shell(line, tmp_path, locked, cwd=checkout)
    check_installation("pipx-uv", tmp_path, locked, wheel)


@pytest.mark.only_in_all("the README's command uses pipx, and test_wheel.py installs a wheel with pip")
def test_pipx_installs_a_wheel_with_pip(locked, wheel, tmp_path):
    install("pipx-pip", str(wheel), tmp_path, locked)
    check_installation("pipx-pip", tmp_path, locked, wheel, is_native=False)


def test_uv_installs_a_git_url_without_a_compiler(locked, checkout, wheel, tmp_path):
    (programs := tmp_path / "programs").mkdir()
    for name in ("uv", "git", "basename", "sed", "uname"):  # `git submodule` is a shell script
        (programs / name).symlink_to(shutil.which(name, path=locked["PATH"]))
    install("uv-tool", f"git+{checkout.as_uri()}", tmp_path, locked | {"PATH": str(programs), "CC": ""})
    # A Python can name its compiler by an absolute path.
    has_compiler = shutil.which(shlex.split(sysconfig.get_config_var("CC"))[0], path=programs) is not None
    check_installation("uv-tool", tmp_path, locked, wheel, is_native=has_compiler)


@pytest.mark.soak("takes minutes, and depends on the newest releases")
@pytest.mark.parametrize(("installer", "source"), list(product(INSTALLERS, SOURCES)))
def test_the_newest_installers(newest, sources, wheel, tmp_path, installer, source):
    install(installer, sources[source], tmp_path, newest)
    check_installation(installer, tmp_path, newest, wheel)


def test_every_build_has_the_same_metadata(wheel, tmp_path):
    checkout = tmp_path / "checkout"  # without the code, which takes most of a build's time
    (checkout / "klamm").mkdir(parents=True)
    for name in (*BUILD_FILES, "klamm/__init__.py"):
        shutil.copy(ROOT / name, checkout / name)
    with tarfile.open(build("build_sdist", checkout, tmp_path)) as archive:
        archive.extractall(tmp_path / "sdist", filter="data")
    (sdist,) = (tmp_path / "sdist").iterdir()
    prepared = build("prepare_metadata_for_build_wheel", checkout, tmp_path)
    found = {"sdist": (sdist / "PKG-INFO").read_text("utf-8"), "prepared": (prepared / "METADATA").read_text("utf-8")}
    found["pure, from the sdist"] = metadata(build("build_wheel", sdist, tmp_path, KLAMM_PURE_PYTHON="1"))
    found["editable"] = metadata(build("build_editable", sdist, tmp_path, KLAMM_PURE_PYTHON="1"))
    (module := tmp_path / "_native.abi3.so").touch()
    for tag in {platform.system: platform.tag for platform in PLATFORMS}.values():
        found[tag] = metadata(build("build_wheel", checkout, tmp_path, KLAMM_MODULE=str(module), KLAMM_PLATFORM=tag))
    assert found == dict.fromkeys(found, metadata(wheel))


def test_the_wheel_requires_what_pyproject_declares(wheel):
    """uv and Poetry read a checkout's dependencies from pyproject.toml, without building it."""
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["dependencies"]
    required = email.message_from_string(metadata(wheel)).get_all("Requires-Dist")
    assert {Requirement(each) for each in required if "extra ==" not in each} == set(map(Requirement, declared))


def test_a_lock_from_this_machine_needs_no_compiler_on_musl(checkout, tmp_path):
    options = ("--universal", "--python-version", VERSIONS[0], "--constraints", LOCK.as_uri())
    lock = uv("pip", "compile", "-", *options, "--no-emit-package", "klamm", text=checkout.as_uri())
    for platform in (each for each in PLATFORMS if each.system == MUSL):
        target = ("--python-platform", platform.uv_name, "--python-version", VERSIONS[0])
        assert "cramjam==" in uv("pip", "compile", "-", *target, "--only-binary", ":all:", text=lock)
