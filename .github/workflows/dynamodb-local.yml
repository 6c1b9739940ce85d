name: DynamoDB Local

on: [push, workflow_dispatch]

permissions:
  contents: read

jobs:
  api:
    # DynamoDB Local has Amazon's own licence. The owner of the repository accepts it by setting this variable.
    if: vars.ACCEPT_DYNAMODB_LOCAL_LICENSE == 'true'
    runs-on: ubuntu-24.04
    # Nobody has measured these tests on DynamoDB Local, so they run in parts, each with a generous limit.
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4]
    timeout-minutes: 180
    env:
      DYNAMODB_ENDPOINT: http://127.0.0.1:8000
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: docker compose up --detach
      - name: Wait for any answer
        run: curl --silent --show-error --max-time 5 --retry 30 --retry-delay 1 --retry-all-errors "$DYNAMODB_ENDPOINT"
      # One file runs at a time, because a request to the table may take only 5 s. Without CI, the file that needs Debian's packages is left out.
      - run: env --unset=CI npm test -- test/api --shard=${{ matrix.part }}/4 --maxWorkers=1 --testTimeout=900000 --hookTimeout=900000
