name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

env:
  DEBIAN_FRONTEND: noninteractive
  LANG: C.UTF-8

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 200
    strategy:
      fail-fast: false
      matrix:
        group:
          - alerts
          - attacks
          - backups
          - catalog
          - certificates
          - cluster
          - conformance
          - databases
          - debian
          - deployments
          - diagnostics
          - kernel
          - long
          - orms
          - package
          - projects
          - promises
          - service
          - soak
          - standby
          - takeover
          - unit
          - vm
          - web
    container:
      image: debian:12
      # Tests create users, mounts and network namespaces, and need an init that reaps orphans.
      options: --privileged --init
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # upgrade tests check out earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3 # for MongoDB and other programs that Debian lacks
        with:
          init-shell: none
      - run: sh scripts/test --all ${{ matrix.group }}
      - name: Check that MongoDB's tests weren't skipped
        if: matrix.group == 'databases'
        run: mongod --version
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: results-${{ matrix.group }}-${{ github.run_attempt }}
          path: |
            .venv-test/results/
            .venv-test/soak.*
            .venv-test/standby.txt
          include-hidden-files: true
