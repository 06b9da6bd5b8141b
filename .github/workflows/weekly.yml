# Checks what the gate omits: new advisories for our dependencies, and the tests of the last release.
name: weekly
on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    defaults:
      run:
        # A login shell has the programs of micromamba in its path.
        shell: bash -el {0}
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: audits
          create-args: --channel conda-forge cargo-deny=0.19.0
      - name: Crates
        run: cargo deny --locked --workspace check --config .config/deny.toml advisories
      - name: The npm package
        if: ${{ !cancelled() }}
        run: npm audit --prefix sdk/js
      - name: The Python package
        if: ${{ !cancelled() }}
        run: pipx run pip-audit sdk/python
  released:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.95-bookworm
      # Tests make network namespaces, and mount small disks.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v6
        with:
          # The tests of the release come from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update -qq && apt-get install -qq -y python3-pip python3-venv
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run tools build released
