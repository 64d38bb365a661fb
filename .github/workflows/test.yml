# Runs `.ci/run`, and adds what one machine cannot check: other systems and versions of Python, and the newest JDK.
# If you start it by hand, it runs `.ci/run all`.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    # The tests install Debian's packages, mount disks and create networks. Without --init, ended processes would stay.
    container:
      image: python:3.11-bookworm
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the steps `compat` and `promises` take the last release's manual from the history
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v3
      - run: |
          apt-get -q update
          apt-get -q -y install --no-install-recommends openjdk-17-jdk-headless maven cargo-web rustfmt-web rust-web-clippy
      # Both belong to the runner's user, and in the tests even root obeys file modes.
      - run: chown -R 0:0 "$HOME" "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ github.event_name == 'workflow_dispatch' && 'all' || '' }}

  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        python: ["3.11", "3.13", "3.15"]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: python -m pip install --only-binary ":all:" -c tools/release/pinned/development.txt --editable ".[test]"
      - run: python -m tests ${{ github.event_name != 'workflow_dispatch' && '--landing' || '' }}

  java:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.13"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - run: make .venv/.installed
      - run: clients/jvm/check
