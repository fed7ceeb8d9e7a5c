# Builds the artifacts of a tag such as v0.4.0 and attaches them to the workflow run. It publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      # The programs need a glibc at least as new as the build's.
      image: debian:12
      # Podman needs --privileged, and cannot use overlays inside this container.
      options: --init --privileged
      env:
        STORAGE_DRIVER: vfs
    timeout-minutes: 60
    steps:
      - run: apt-get update -qq && apt-get install -y -qq git ca-certificates make
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag names the version in the sources
        run: grep -F "\"${GITHUB_REF_NAME#v}\"" client/c/annal.h
      - run: make release
      - uses: actions/upload-artifact@v4
        with:
          name: annal-${{ github.ref_name }}-${{ runner.arch }}
          path: build/dist/
          if-no-files-found: error
