# Builds and tries a tagged commit, and attaches its files to a draft release (docs/releasing.md).
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: node:26-bookworm
      # The tests boot machines on loop devices and overlays, which cannot lie on Docker's overlay.
      options: --init --privileged --cgroupns host --volume /dev:/dev --volume /tmp
      env:
        XDG_CACHE_HOME: /tmp/cache
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: npm ci
      - run: npm run test:install -- release
      - run: npm run release -- --tag "$GITHUB_REF_NAME" --out dist/release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist/release

  # Only this job may write, and it runs no code of the repository or its libraries.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --prerelease="$IS_EARLY" ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IS_EARLY: ${{ contains(github.ref_name, '-') }}
