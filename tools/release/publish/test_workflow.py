"""Runs the release workflow's publishing command, with the real gpg, npm, uv and gh, against the stand-ins."""

import hashlib
import io
import urllib.request
import zipfile

import pytest

from klamm import __version__
from tools.release.platforms import TARGETS
from tools.release.programs import Failed
from tools.release.publish import maven
from tools.release.publish.build import read_build
from tools.release.publish.conftest import JOB
from tools.release.publish.stand_ins import is_write
from tools.release.wheel_build import sdist

TAG, GO_TAG, OTHER = f"v{__version__}", f"clients/go/v{__version__}", "b" * 40
ARCHIVES = [f"klamm-{__version__}-{name}.zip" for name in TARGETS]
PACKAGES = [*(f"klamm-{name}" for name in TARGETS), "klamm"]
SDIST, WHEEL = f"klamm-{__version__}.tar.gz", f"klamm-{__version__}-py3-none-any.whl"
ITEMS = 18  # the jars, 6 npm packages, 3 files on PyPI, 2 tags, 5 archives and the release
WRITES = ITEMS + 1  # the release is first created as a draft


def add_earlier_npm_version(servers):
    servers.npm.packages = {name: {"0.0.1": {}} for name in PACKAGES}
    servers.npm.trusting = set(PACKAGES)


def assert_complete(servers, release):
    assert [each["deploymentState"] for each in servers.central.deployments] == ["VALIDATED"]
    assert [servers.npm.packages[name][__version__]["gitHead"] for name in PACKAGES] == [release.commit] * 6
    assert [line.rpartition("/")[2] for line in servers.writes if line.startswith("PUT")] == PACKAGES
    assert list(servers.pypi.digests) == [SDIST, f"klamm-{__version__}-cp311-abi3-win_amd64.whl", WHEEL]
    assert servers.github.tags == {TAG: release.commit, GO_TAG: release.commit}
    (published,) = servers.github.releases
    assert (published["tag_name"], published["draft"]) == (TAG, False)
    assert [(each["name"], each["size"]) for each in published["assets"]] == [
        (name, (release.dist / name).stat().st_size) for name in ARCHIVES
    ]


def assert_stops(servers, done, message):
    assert (done.status, servers.writes) == (1, []) and message in done.output, done.output
    assert "This run has published nothing" in done.output


def test_the_first_release_in_the_order_of_the_manual(servers, release, protected_key):
    release.secrets["GPG_KEY"] = protected_key
    assert release.workflow("maven").results == ["uploaded"]
    with zipfile.ZipFile(io.BytesIO(servers.central.deployments[0]["bundle"])) as bundle:
        assert f"dev/klamm/klamm/{__version__}/klamm-{__version__}.jar.asc" in bundle.namelist()
    done = release.by_hand()
    assert done.results == ["published"] * 6, done.output
    repositories = {each[__version__]["repository"]["url"] for each in servers.npm.packages.values()}
    assert repositories == {"git+https://github.com/owner/klamm.git"}

    servers.github.tags[TAG] = release.commit
    release.build(number=2)
    for stray in ("klamm-0.0.1.tar.gz", "klamm-0.0.1-py3-none-any.whl", "notes.zip"):
        (release.dist / stray).touch()
    done = release.workflow()
    assert done.results == ["skipped"] * 7 + ["published"] * 3 + ["skipped"] + ["uploaded"] * 5 + ["published"] * 2
    assert done.status == 0 and "NOT PUBLISHED until" in done.output
    assert_complete(servers, release)

    servers.central.deployments[0]["deploymentState"] = "PUBLISHED"
    servers.writes.clear()
    release.build(number=3)
    done = release.workflow()
    assert (done.status, done.results, servers.writes) == (0, ["skipped"] * ITEMS, [])


def test_a_run_continues_halfway_through_pypi(servers, release):
    servers.intercept = lambda request: (500, {}) if len(servers.writes) == 2 else servers.respond(request)
    done = release.workflow("pypi")
    assert (done.status, done.results) == (1, ["published"] * 2)
    servers.intercept = servers.respond
    release.build(number=2)
    done = release.workflow("pypi")
    assert (done.status, done.results) == (0, ["skipped", "skipped", "published"])
    assert "another build of the same sources" in done.output


@pytest.mark.soak("it takes 20 runs")
@pytest.mark.parametrize("is_applied", [True, False])
@pytest.mark.timeout(600)
def test_a_run_continues_after_each_failed_write(servers, release, is_applied):
    """If `is_applied`, the registry has applied the write although it reports an error."""
    add_earlier_npm_version(servers)
    pending, failed = set(range(WRITES)), []

    def fail_once(request):
        if not is_write(request) or (number := len(servers.writes)) not in pending:
            return servers.respond(request)
        pending.remove(number)
        failed.append(request.line)
        if is_applied:
            servers.respond(request)
        return 500, {"message": "injected"}

    servers.intercept = fail_once
    for number in range(WRITES):
        done = release.workflow()
        assert (done.status, len(failed)) == (1, number + 1) and "repeat the run" in done.output, done.output
        release.build(number=number + 2)
    done = release.workflow()
    assert (done.status, len(servers.writes)) == (0, WRITES), done.output
    assert_complete(servers, release)


def test_missing_secrets_stop_the_run(servers, release):
    release.secrets |= {"PYPI_TOKEN": "", "GPG_KEY": ""}
    assert_stops(servers, release.workflow(), "not set: GPG_KEY, PYPI_TOKEN")


def test_a_target_needs_only_its_own_secrets(servers, release):
    release.secrets |= {"MAVEN_USER": "", "MAVEN_PASSWORD": "", "GPG_KEY": ""}
    done = release.workflow("pypi")
    assert (done.status, servers.writes) == (0, ["POST /pypi/legacy/"] * 3)
    assert "Maven Central: not checked" in done.output


def test_refused_credentials_are_not_printed(servers, release):
    release.secrets["MAVEN_PASSWORD"] = "wrong-password"
    assert_stops(servers, release.workflow(), "invalid token ***")


def test_a_damaged_key_is_not_printed(servers, release):
    lines = release.secrets["GPG_KEY"].splitlines()
    release.secrets["GPG_KEY"] = "\n".join(lines[:1] + lines[3:])
    done = release.workflow("maven")
    assert (done.status, servers.writes) == (1, []) and "cannot import GPG_KEY" in done.output
    assert lines[3][:20] not in done.output


def test_a_tag_before_the_first_npm_version_stops_the_run(servers, release):
    assert_stops(servers, release.workflow(), "Publish the first version by hand")


def test_a_missing_trusted_publisher_is_named(servers, release):
    add_earlier_npm_version(servers)
    servers.npm.trusting.clear()
    done = release.workflow("npm", "pypi")
    assert (done.status, servers.writes) == (1, []) and "permission to run `npm publish`" in done.output
    assert "expires after 48 hours" in done.output
    servers.npm.trusting = set(PACKAGES)
    assert release.workflow("npm").results == ["published"] * 6


def test_the_job_may_create_releases_and_log_in_to_npm():
    assert JOB["permissions"] == {"contents": "write", "id-token": "write"}


def test_deleting_is_only_advised_while_nothing_is_published(servers, release):
    servers.central.add(f"klamm-{__version__}-{OTHER}", "VALIDATED")
    servers.github.tags[TAG] = OTHER
    assert_stops(servers, release.workflow(), f"drop the deployment in Central's portal, delete the tag {TAG}")
    servers.npm.packages["klamm"] = {__version__: {"gitHead": OTHER}}
    done = release.workflow()
    assert_stops(servers, done, "move the version's tag to the published commit")
    assert "drop" not in done.output


def test_one_address_for_pypi_alone_stops_the_run(servers, release):
    del release.env["PYPI_INDEX_URL"]
    assert_stops(servers, release.workflow("pypi"), "set both PYPI_INDEX_URL and PYPI_UPLOAD_URL")


@pytest.mark.parametrize(
    ("path", "response", "message"),
    [
        ("/published", (200, {"published": "maybe"}), "neither true nor false"),
        ("/deployments", (404, {}), "HTTP 404"),
        ("/npm/", (503, {}), "HTTP 503"),
        ("/npm/", (200, {"error": "busy"}), "unexpected format"),
        ("/pypi/", (200, "<html>maintenance</html>"), "did not return a JSON object"),
        ("/matching-refs/", (404, {}), "HTTP 404"),
        ("/releases", (502, {}), "HTTP 502"),
    ],
)
def test_an_error_is_not_an_answer(servers, release, path, response, message):
    add_earlier_npm_version(servers)
    servers.intercept = lambda request: response if path in request.line else servers.respond(request)
    assert_stops(servers, release.workflow(), message)


def add_foreign_archive(servers):
    asset = {"name": ARCHIVES[0], "label": f"{ARCHIVES[0]} (commit {OTHER[:12]})", "state": "uploaded"}
    servers.github.add(tag_name=TAG, draft=True, body=f"klamm {__version__}", assets=[asset])


@pytest.mark.parametrize(
    ("arrange", "message"),
    [
        (lambda servers: servers.central.add(f"klamm-{__version__}-{OTHER}", "VALIDATED"), "drop the deployment"),
        (lambda servers: servers.central.add("by hand", "PUBLISHED"), "from an unknown commit"),
        (lambda servers: servers.npm.packages.update(klamm={__version__: {"gitHead": OTHER}}), f"from commit {OTHER}"),
        (lambda servers: servers.pypi.digests.update({SDIST: "0"}), f"it has {SDIST} from another build"),
        (lambda servers: servers.pypi.digests.update({WHEEL: "0"}), f"it has {WHEEL} from another build"),
        (lambda servers: servers.github.tags.update({TAG: OTHER}), f"the tag {TAG} is at commit {OTHER}"),
        (lambda servers: servers.github.tags.update({GO_TAG: OTHER}), f"the tag {GO_TAG} is at commit {OTHER}"),
        (add_foreign_archive, "from another or an unknown commit"),
        (lambda servers: servers.github.add(tag_name=TAG, draft=True, body="My notes"), "Publish or delete it"),
    ],
)
def test_foreign_content_stops_the_run_even_in_a_registry_that_is_not_selected(servers, release, arrange, message):
    arrange(servers)
    assert_stops(servers, release.workflow("archives"), message)


def test_a_failed_validation_stops_the_run_and_the_next_one_uploads_again(servers, release):
    servers.central.verdict = "FAILED"
    done = release.workflow("maven", "pypi")
    assert (done.status, done.results, servers.pypi.digests) == (1, [], {}) and "Invalid signature" in done.output
    servers.central.verdict = "VALIDATED"
    release.build(OTHER)
    assert [release.workflow("maven").results for _ in range(2)] == [["uploaded"], ["skipped"]]


def test_a_validation_that_does_not_end_is_an_error(servers, release, monkeypatch):
    for name in ("CENTRAL_URL", "MAVEN_USER", "MAVEN_PASSWORD", "http_proxy", "https_proxy", "no_proxy"):
        monkeypatch.setenv(name, (release.env | release.secrets)[name])
    monkeypatch.setattr(urllib.request, "_opener", None)  # urlopen would keep these proxies for all later tests
    monkeypatch.setattr(maven, "_VALIDATION_TIMEOUT_S", 0)
    servers.central.add(f"klamm-{__version__}-{release.commit}", "PENDING")
    (step,) = maven.plan(read_build(release.dist, __version__)).steps
    with pytest.raises(Failed, match="is still PENDING"):
        step.run()


def test_the_owners_release_is_filled_and_a_broken_upload_is_replaced(servers, release):
    servers.github.tags = {TAG: release.commit, f"{GO_TAG}1": OTHER}
    broken = {"id": "7", "name": ARCHIVES[0], "label": f"{ARCHIVES[0]} (commit {'a' * 12})", "state": "starter"}
    published = servers.github.add(tag_name=TAG, draft=False, body="My notes", assets=[broken])
    assert release.workflow("archives").results == ["skipped", *["uploaded"] * 5, "skipped", "published"]
    assert [(each["name"], each["state"]) for each in published["assets"]] == [(name, "uploaded") for name in ARCHIVES]
    assert published["body"] == "My notes"


def test_an_unusable_folder_stops_the_run(servers, release):
    tarball = release.dist / f"klamm-{__version__}.tgz"
    content = tarball.read_bytes()
    release.build(OTHER)
    tarball.write_bytes(content)
    assert_stops(servers, release.by_hand(), "from several commits")
    tarball.write_bytes(content[:100])
    assert_stops(servers, release.by_hand(), "is damaged")
    release.build(commit="")
    assert_stops(servers, release.by_hand(), "does not name its commit")
    tarball.unlink()
    assert_stops(servers, release.by_hand(), f"{tarball} is missing")


@pytest.mark.soak("it builds the sdist twice")
def test_the_sdist_is_reproducible(tmp_path):
    """A repeated run recognizes its sources on PyPI by the sdist's digest."""
    assert len({hashlib.sha256(sdist(tmp_path).read_bytes()).digest() for _ in range(2)}) == 1
