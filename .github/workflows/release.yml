# The repository needs the settings in CONTRIBUTING.md, under "Releasing".
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release # one at a time, because each replaces the apt repository

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  all:
    uses: ./.github/workflows/nightly.yml

  serve:
    name: serve an app (Ubuntu 24.04, ${{ matrix.arch }})
    needs: ci
    runs-on: ${{ matrix.arch == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        arch: [amd64, arm64]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: ood-ubuntu-24.04-${{ matrix.arch }}
          path: dist
      - name: Install the package
        run: |
          sudo apt-get update
          sudo apt-get install -y ./dist/ood_*.deb
      - name: Serve the example app
        run: |
          sudo cp -r examples/site /srv/site
          sudo ood init shop.example /srv/site
          sudo ood start shop.example
          curl -fsS -H 'Host: shop.example' http://127.0.0.1/facts | grep '"pid"'
      - if: failure()
        run: sudo journalctl -u ood --no-pager

  packages:
    name: publish the packages
    needs: [all, serve]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write # the release, and the list of its packages
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v8
        with:
          pattern: ood-*
          merge-multiple: true
          path: dist
      - run: sh scripts/release collect dist/release dist/ood_*.deb
      - name: Upload the packages and their checksums
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          # A published release may be immutable, so it stays a draft until it has its files.
          draft=$(gh release view "$GITHUB_REF_NAME" --json isDraft --jq .isDraft) || {
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes
            draft=true
          }
          [ "$draft" = false ] || {
            gh release upload "$GITHUB_REF_NAME" --clobber dist/release/*
            gh release edit "$GITHUB_REF_NAME" --draft=false
          }
      - run: sh scripts/release announce dist/release "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - name: Download a package as a server would
        if: ${{ !github.event.repository.private }}
        run: sh scripts/download "$RUNNER_TEMP"

  apt:
    name: publish the apt repository
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
      pages: write
      id-token: write # proves to Pages which workflow deploys
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: ood-*
          merge-multiple: true
          path: dist
      - name: Sign the repository
        env:
          APT_SIGNING_KEY: ${{ secrets.APT_SIGNING_KEY }}
          GNUPGHOME: ${{ runner.temp }}/gnupg
        run: |
          : "${APT_SIGNING_KEY:?is not set; see Releasing in CONTRIBUTING.md}"
          mkdir -m 700 "$GNUPGHOME"
          trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT
          printenv APT_SIGNING_KEY | gpg --batch --import
          key=$(gpg --list-secret-keys --with-colons | awk -F : '$1 == "fpr" { print $10; exit }')
          sh scripts/apt-repository "$key" dist/apt dist/ood_*.deb
      - uses: actions/upload-pages-artifact@v5
        with:
          path: dist/apt
      - id: pages
        uses: actions/deploy-pages@v5
