# Builds the artifacts of a tag such as v1.2.3. It publishes them only if the repository variable REGISTRY is set.
# See docs/internals/releasing.md.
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
      # The programs need a glibc at least as new as the build's, so Debian 12's clang builds them.
      image: debian:12
      # Podman needs --privileged, and cannot use overlays inside this container.
      options: --init --privileged
      env:
        STORAGE_DRIVER: vfs
    timeout-minutes: 60
    steps:
      - run: apt-get update -qq && apt-get install -y -qq git ca-certificates make
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag names the version in the sources
        run: grep -F "\"${GITHUB_REF_NAME#v}\"" client/c/annal.h
      - run: make release
      - uses: actions/upload-artifact@v7
        with:
          name: annal-${{ github.ref_name }}-${{ runner.arch }}
          path: build/dist/
          if-no-files-found: error

  publish:
    needs: build
    if: vars.REGISTRY != ''
    runs-on: ubuntu-24.04 # has Podman, Helm and gh
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: build/parts
      - name: Merge the files of both CPUs
        run: |
          mkdir build/dist && cd build/dist
          for part in ../parts/*; do (cd "$part" && sha256sum --check SHA256SUMS-*); cp "$part"/* .; done
          rm SHA256SUMS-*
          sums=$(sha256sum -- *) && echo "$sums" >SHA256SUMS
      - run: cluster/packaging/push.sh "${GITHUB_REF_NAME#v}" build/dist "$REGISTRY"
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: >-
          gh release create "$GITHUB_REF_NAME" build/dist/* --verify-tag --title "annal ${GITHUB_REF_NAME#v}"
          --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
