name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  # For advisories that appear without a change here.
  schedule:
    - cron: "17 5 * * 1"

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      # Installs what rust-toolchain.toml names.
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      - run: ./test

  # Each group of `./test --help`, with the release build.
  group:
    strategy:
      fail-fast: false
      matrix:
        group:
          - checks
          - timing
          - sdk
          - applications
          - replication
          - rust
          - compatibility
          - integrations
          - manual
          - release
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1-bookworm
      # Some tests mount disks, and create control groups and networks.
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v4
        with:
          # The previous release is in the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: rustup toolchain install
      # The group `release` builds from nothing.
      - uses: Swatinem/rust-cache@v2
        if: matrix.group != 'release'
        with:
          key: ${{ matrix.group }}
      # The engines need control groups of version 1, which these runners lack.
      - run: .ci/run ${{ matrix.group }} --without=engines

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - run: rustup toolchain install
      - run: rustup component add llvm-tools
      - run: rustup target add aarch64-unknown-linux-gnu
      - run: pip install -r scripts/package-requirements.txt
      - run: scripts/package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist
          include-hidden-files: true
          if-no-files-found: error

  # Linking needs Apple's SDK.
  package-macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install
      - run: cargo build --profile dist --locked --bin headwater
      - run: tar -czf headwater-aarch64-macos.tar.gz LICENSE -C target/dist headwater
      - uses: actions/upload-artifact@v4
        with:
          name: package-macos
          path: headwater-aarch64-macos.tar.gz
          if-no-files-found: error

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check advisories
