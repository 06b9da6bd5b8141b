# Runs the gate on Linux and `cargo test` on macOS. Pull requests and main use a fixed seed, and each night a new one.
name: gate
on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: gate-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        area: [quick, examples, server, cluster, packages, delivery, extended]
    uses: ./.github/workflows/check.yml
    with:
      command: .ci/run ${{ matrix.area }}
      cache: ${{ matrix.area }}
  macos:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo build --locked
      - run: deploy/try-release target/debug/streamkeeper
      # Tests that need Linux are skipped here. With CI=true, a skip would count as a failure.
      - run: CI=false cargo test --locked --no-fail-fast
