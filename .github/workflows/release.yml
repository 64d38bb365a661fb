# Builds each artifact once, runs each archive on its own platform, and then publishes what is chosen.
# CONTRIBUTING.md lists what must be set up first.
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
        description: Upload the jars to Maven Central (secrets MAVEN_USER, MAVEN_PASSWORD, GPG_KEY, GPG_PASSPHRASE)
        type: boolean
      archives:
        description: Create a release with the archives, and the tag of the Go module
        type: boolean

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    runs-on: ubuntu-latest
    container:
      image: debian:12
      options: --privileged # a test mounts a home with noexec
    timeout-minutes: 120
    env:
      KLAMM_INSTALL_SYSTEM_PACKAGES: "1"
    steps:
      - run: >-
          apt-get update && apt-get install -y
          bzip2 ca-certificates curl default-jdk-headless gcc git gnupg make maven procps python3-dev python3-venv unzip
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      # Maven deploys to a directory, so it needs no credentials and no settings.xml.
      - name: Build
        run: |
          make wheels
          .venv/bin/python -m tools.release.archives --wheels dist
          clients/node/pack.js --registry
          mvn -B --strict-checksums -f clients/jvm -Prelease -DskipTests -Dmaven.install.skip deploy \
            -DaltDeploymentRepository="dist::file://$PWD/dist/maven"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist
      - name: Test the packages in projects without Python
        run: >-
          KLAMM_ARCHIVES=$PWD/dist .venv/bin/python -m pytest --soak --as-root compat/features/packages
          --ignore compat/features/packages/test_archives.py --ignore compat/features/packages/test_guides.py

  trial:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x86_64, os: ubuntu-latest }
          - { platform: linux-arm64, os: ubuntu-24.04-arm }
          - { platform: macos-x86_64, os: macos-15-intel }
          - { platform: macos-arm64, os: macos-latest }
          - { platform: windows-x86_64, os: windows-latest }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 17
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: release
      - run: python -m tools.release.trial release ${{ matrix.platform }}
      - name: Install from the checkout, as the guides say
        run: |
          mkdir ../shop && cd ../shop && npm init -y && go mod init shop
          python "$GITHUB_WORKSPACE/tools/install.py" java node go
          node -e 'require("klamm").start().then((cluster) => cluster.stop())'

  publish:
    needs: trial
    if: inputs.pypi || inputs.npm || inputs.maven || inputs.archives
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      # Central comes first: its upload can still be dropped if a later step fails.
      - if: inputs.maven
        env:
          GPG_KEY: ${{ secrets.GPG_KEY }}
          GPG_PASSPHRASE: ${{ secrets.GPG_PASSPHRASE }}
          LOGIN: ${{ secrets.MAVEN_USER }}:${{ secrets.MAVEN_PASSWORD }}
        run: |
          gpg --batch --import <<<"$GPG_KEY"
          python -m tools.release.central dist/maven bundle.zip
          curl --fail-with-body --header "Authorization: Bearer $(printf %s "$LOGIN" | base64 -w 0)" \
            --form bundle=@bundle.zip "https://central.sonatype.com/api/v1/publisher/upload?publishingType=USER_MANAGED"
      - if: inputs.pypi
        env:
          UV_PUBLISH_TOKEN: ${{ secrets.PYPI_TOKEN }}
        run: python -m pip install -r tools/release/pinned/uv.txt && python -m uv publish dist/*.whl
      - if: inputs.npm
        env:
          NODE_AUTH_TOKEN: ${{ secrets.NPM_TOKEN }}
        # The platforms' packages come first, because `klamm` depends on them.
        run: |
          npm config set "$(npm config get registry | sed 's/^https://'):_authToken" "$NODE_AUTH_TOKEN"
          for file in dist/klamm-{linux,macos,windows}-*.tgz dist/klamm-[0-9]*.tgz; do npm publish "./$file"; done
      - if: inputs.archives
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          version=$(python -c 'import klamm; print(klamm.__version__)')
          gh release create "v$version" --target "$GITHUB_SHA" --notes "klamm $version" dist/*.zip
          gh api "repos/$GH_REPO/git/refs" -f "ref=refs/tags/clients/go/v$version" -f "sha=$GITHUB_SHA"
