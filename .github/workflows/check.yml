# Runs one command of .ci on Debian, for the other workflows.
name: check
on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      cache:
        description: The area of the gate whose compiled dependencies the command uses
        type: string
        default: quick
      minutes:
        type: number
        default: 90
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      image: rust:1.100-bookworm
      # Tests make network namespaces, and mount small disks.
      options: --init --privileged
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v6
        with:
          # The tests and programs of earlier releases come from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update -qq && apt-get install -qq -y python3-pip python3-venv zstd
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/cache@v5
        with:
          key: ${{ inputs.cache }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.github/workflows/check.yml') }}
          # Without our own crates, which every commit builds again.
          path: |
            /usr/local/cargo/registry
            target/debug/build/*
            !target/debug/build/streamkeeper*
            target/lint/debug
      - name: Choose a new seed
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: echo "STREAMKEEPER_SEED=$(shuf -i 2-1000000000 -n 1)" >>"$GITHUB_ENV"
      - run: ${{ inputs.command }}
