# Checks what the gate omits: new advisories for our dependencies, and all parts of .ci/long.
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
  long:
    strategy:
      fail-fast: false
      matrix:
        part:
          - quick examples
          - server
          - cluster
          - packages
          - delivery
          - extended
          - tools build frameworks release site
          - tools crates platforms
          - tools arm
          - tools newest
          - tools build newest-packages
          - tools client otp
          - tools build upgrade growth
          - tools build browsers
          - tools build model
          - tools build machine
          - tools assertions
          - tools portable
    uses: ./.github/workflows/check.yml
    with:
      command: .ci/long ${{ matrix.part }}
      minutes: 360
