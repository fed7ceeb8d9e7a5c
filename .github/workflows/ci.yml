name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    runs-on: ${{ matrix.runner }}
    # The main system is Debian 13 with GCC 16. Debian 12 builds with clang, and with http-parser instead of llhttp.
    # On both, the Makefile installs Python 3.15, Node.js 26 and Go 1.27.
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        system:
          - {name: gcc-16, image: "gcc:16-trixie"}
          - {name: debian-12, image: "debian:12"}
        group: [check, integration]
    container:
      image: ${{ matrix.system.image }}
      # --init reaps the nodes that tests kill. The package test and others create namespaces, which needs --privileged.
      options: --init --privileged
    timeout-minutes: 90
    steps:
      # Without git, the checkout would have no history, which the compatibility tests need to build earlier releases.
      - run: apt-get update -qq && apt-get install -y -qq git ca-certificates
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.group }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.group }}-logs-${{ matrix.system.name }}-${{ runner.arch }}
          path: |
            build/test/
            build/check/
            build/integration/

  site:
    runs-on: ubuntu-24.04
    container: debian:12
    timeout-minutes: 20
    steps:
      - run: apt-get update -qq && apt-get install -y -qq git ca-certificates make
      - uses: actions/checkout@v7
      - run: make site
      - uses: actions/upload-artifact@v7
        with:
          name: site
          path: build/site/
          if-no-files-found: error
