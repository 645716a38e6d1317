# Together, these jobs run what `npm run test:all` runs.
name: test

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # As a newcomer runs it: without root, and with nothing installed.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
          cache: npm
      - run: npm ci
      - run: npm test

  tier:
    strategy:
      fail-fast: false
      matrix:
        tier: [slow, sim, real, kernel, dashboard]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The tiers use Debian's packages, and the kernel tier boots Debian's cloud kernel.
    container:
      image: node:26-bookworm
      # Tests kill supervisors, so an init process must reap the orphans.
      # Docker's default seccomp profile forbids io_uring.
      options: --init --security-opt seccomp=unconfined
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: matrix.tier == 'real'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: npm ci
      - run: npm run test:install -- ${{ matrix.tier }}
      - run: npm run dev -- ${{ matrix.tier }}
