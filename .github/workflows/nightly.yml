name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  AWS_EC2_METADATA_DISABLED: "true"

jobs:
  simulate:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # A failure prints the seed that replays it.
      - run: npm run simulate -- --minutes 30

  tests:
    strategy:
      fail-fast: false
      matrix:
        script:
          - test:seeded
          - test:all -- --shard=1/4
          - test:all -- --shard=2/4
          - test:all -- --shard=3/4
          - test:all -- --shard=4/4
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The same machine and programs as in ci.yml.
    container:
      image: node:26-bookworm
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: . .ci/install all && npm run ${{ matrix.script }}
        shell: bash
