# Builds the wheels, the archives and the packages of clients/, and tries them. It publishes only what is chosen.
name: release

on:
  workflow_dispatch:
    inputs:
      pypi:
        description: Publish the wheels (secret PYPI_TOKEN)
        type: boolean
      npm:
        description: Publish the npm packages (secret NPM_TOKEN)
        type: boolean
      maven:
        description: Publish the Maven artifacts (variable MAVEN_URL, secrets MAVEN_USER and MAVEN_PASSWORD)
        type: boolean
      archives:
        description: Create a release with the archives, and the tag of the Go module
        type: boolean

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    container: debian:12
    timeout-minutes: 120
    defaults:
      run:
        shell: bash
    steps:
      - run: apt-get update && apt-get install -y bzip2 ca-certificates curl gcc gh git make maven python3-dev python3-venv unzip
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17
          server-id: releases
          server-username: MAVEN_USER
          server-password: MAVEN_PASSWORD

      - name: Build
        run: |
          make wheels archives
          clients/node/pack.js
          mvn -B --strict-checksums -f clients/jvm -Prelease -DskipTests verify
      - name: Try the packages without Python
        run: KLAMM_ARCHIVES=$PWD/dist .venv/bin/python -m pytest --soak compat/features/packages --ignore compat/features/packages/test_archives.py
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist

      - if: inputs.pypi
        env:
          UV_PUBLISH_TOKEN: ${{ secrets.PYPI_TOKEN }}
        run: .venv/bin/uv publish dist/*.whl
      - if: inputs.npm
        env:
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
        # The packages of the platforms come first: `klamm` depends on them.
        run: |
          npm config set "$(npm config get registry | sed 's/^https://'):_authToken" "$NODE_AUTH_TOKEN"
          for file in dist/klamm-{linux,macos,windows}-*.tgz dist/klamm-[0-9]*.tgz; do npm publish "./$file"; done
      - if: inputs.maven
        env:
          MAVEN_URL: ${{ vars.MAVEN_URL }}
          MAVEN_USER: ${{ secrets.MAVEN_USER }}
          MAVEN_PASSWORD: ${{ secrets.MAVEN_PASSWORD }}
        run: >-
          mvn -B --strict-checksums -f clients/jvm -Prelease -DskipTests org.apache.maven.plugins:maven-source-plugin:3.3.1:jar-no-fork deploy
          -DaltDeploymentRepository="releases::$MAVEN_URL"
      - if: inputs.archives
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          version=$(.venv/bin/python -c 'import klamm; print(klamm.__version__)')
          gh release create "v$version" --target "$GITHUB_SHA" --notes "klamm $version" dist/*.zip
          gh api "repos/$GH_REPO/git/refs" -f "ref=refs/tags/clients/go/v$version" -f "sha=$GITHUB_SHA"
