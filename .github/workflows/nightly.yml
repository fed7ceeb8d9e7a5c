name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: hunt, targets: hunt MINUTES=120}
          - {name: mutants, targets: mutants}
          - {name: tsan, targets: tsan}
          - {name: valgrind, targets: valgrind}
          # This image is Debian 12 with the current Rust, which KurrentDB's Rust client needs.
          - {name: long, targets: check-long, image: "rust:1-bookworm"}
    name: ${{ matrix.name }}
    container:
      image: ${{ matrix.image || 'gcc:16-trixie' }}
      # --init reaps the nodes that tests kill. ThreadSanitizer and the network namespaces need --privileged.
      options: --init --privileged
    timeout-minutes: 300
    steps:
      - run: apt-get update -qq && apt-get install -y -qq git ca-certificates make
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: matrix.name == 'long'
        uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: 25
      - run: make deps
      - run: make ${{ matrix.targets }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}-logs
          path: |
            build/hunt/
            build/release/fuzzing/found/
