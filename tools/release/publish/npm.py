"""Publishes the npm packages, with npm. The field `gitHead` of a published version tells a later run its commit."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

from tools.release.programs import Failed
from tools.release.publish.build import Build
from tools.release.publish.steps import PUBLISHED, Conflict, Step, Steps, skip
from tools.release.publish.web import NotFound, request_json


def plan(build: Build) -> Steps:
    packages = {}
    for name in build.tarballs:
        try:
            package = request_json(f"{_registry()}{name}", {})
        except NotFound:
            continue
        # A package whose versions were all unpublished still has a document, but no versions.
        if "unpublished" not in package.get("time", {}):
            packages[name] = package["versions"]
    return decide(build, packages, is_workflow=os.environ.get("GITHUB_ACTIONS") == "true")


def decide(build: Build, packages: Mapping[str, Mapping[str, Any]], *, is_workflow: bool) -> Steps:
    """Compare the build with the existing packages, which map their versions to manifests. Raises Conflict."""
    steps = []
    for name, tarball in build.tarballs.items():
        item, manifest = f"{name}@{build.version}", packages.get(name, {}).get(build.version)
        if manifest is None:
            steps.append(Step(item, partial(_upload, tarball)))
        elif manifest.get("gitHead") == build.commit:
            steps.append(skip(item))
        else:
            raise Conflict(f"it has {item} from commit {manifest.get('gitHead', '(unknown)')}")
    if is_workflow and (new := ", ".join(name for name in build.tarballs if name not in packages)):
        return Steps(steps, f"the workflow cannot create {new}. Publish the first version by hand: see RELEASING.md.")
    return Steps(steps)


def _registry() -> str:
    return (os.environ.get("NPM_REGISTRY_URL") or "https://registry.npmjs.org").rstrip("/") + "/"


def _upload(tarball: Path) -> str:
    if not (npm := shutil.which("npm")):
        raise Failed("npm is not on the PATH: install Node")
    # npm keeps the terminal, so that it can ask for the second factor. The options override the user's .npmrc.
    command = [npm, "publish", str(tarball), f"--registry={_registry()}", "--dry-run=false"]
    if subprocess.run(command, check=False).returncode:
        raise Failed(
            "npm failed with the error above. If that is ENEEDAUTH, E401 or E404, it needs `npm login`, or in the "
            "workflow, release.yml as the package's trusted publisher with the permission to run `npm publish`. A new "
            "trusted publisher expires after 48 hours without a publication: see RELEASING.md."
        )
    return PUBLISHED
