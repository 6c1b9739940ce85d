name: CI

on: [push, pull_request, workflow_dispatch]

permissions:
  contents: read

jobs:
  ci:
    # A branch of this repository is tested when it is pushed.
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name != github.repository
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # The tests use Debian's PostgreSQL, Chromium and clients of SQS.
    container:
      image: node:26-bookworm
      # Tests kill processes and wait for their end, so orphans must be reaped. Chromium needs the shared memory.
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # Some tests and benchmarks take the sources of a release from git.
          fetch-depth: 0
      # With it, the commands install the newest PostgreSQL, version 15 if Debian has another, Redis, actionlint, ruff and mypy from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # In a container, the checkout belongs to another user.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  # The first two commands of the README, as a newcomer runs them.
  laptop:
    if: github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name != github.repository
    strategy:
      fail-fast: false
      matrix:
        os: [windows-2025, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    defaults:
      run:
        # On Windows, npm still runs its scripts with cmd.exe.
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm run crash
      - run: npm run first
      # GitHub sets CI. With it, the tests that need a missing program would fail, instead of being left out.
      - run: |
          unset CI
          npm test
