name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.head_ref || github.sha }}
  cancel-in-progress: true

env:
  DEBIAN_FRONTEND: noninteractive
  LANG: C.UTF-8

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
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
      - run: sh scripts/test --ci
      - name: Check that MongoDB's tests weren't skipped
        run: mongod --version
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: results-${{ github.run_attempt }}
          path: .venv-test/results.jsonl
          include-hidden-files: true

  package:
    name: package (${{ matrix.os.name }} ${{ matrix.os.release }}, ${{ matrix.arch }})
    runs-on: ${{ matrix.arch == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        arch: [amd64, arm64]
        os:
          - { name: debian, release: "12" }
          - { name: debian, release: "13" }
          - { name: ubuntu, release: "24.04" }
          - { name: ubuntu, release: "26.04" }
    container: ${{ matrix.os.name }}:${{ matrix.os.release }}
    steps:
      - name: Install git and lintian
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git lintian
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the history orders commits of the same second
          persist-credentials: false
      - run: sh scripts/build
      - run: lintian --fail-on error dist/ood_*.deb
      - name: Install the package
        run: |
          apt-get install -y --no-install-recommends ./dist/ood_*.deb
          test "$(ood --version)" = "$(dpkg-deb --field dist/ood_*.deb Version | cut -d '~' -f 1)"
      - uses: actions/upload-artifact@v7
        with:
          name: ood-${{ matrix.os.name }}-${{ matrix.os.release }}-${{ matrix.arch }}
          path: dist/
          if-no-files-found: error
