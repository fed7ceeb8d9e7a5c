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
      image: ${{ matrix.image || 'debian:12' }}
      # --init reaps the nodes that tests kill. ThreadSanitizer and the network namespaces need --privileged.
      options: --init --privileged
    timeout-minutes: 300
    steps:
      - run: apt-get update -qq && apt-get install -y -qq git ca-certificates make npm
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make deps
      - run: make ${{ matrix.targets }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}-logs
          path: |
            build/hunt/
            build/release/fuzzing/found/
