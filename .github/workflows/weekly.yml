name: Weekly
# Some parts install the newest versions that the package allows, so a failure is not necessarily caused by a commit.
on:
  schedule: [{ cron: '17 4 * * 1' }]
  workflow_dispatch:
permissions: { contents: read }
jobs:
  parts:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs: { names: '${{ steps.list.outputs.names }}' }
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: echo "names=$(bash .ci/long --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"
  long:
    needs: parts
    runs-on: ubuntu-latest
    timeout-minutes: 110
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: bash .ci/long ${{ matrix.part }}
  # Known vulnerabilities in what users install. The second audit also covers the packages that the build inlines, but
  # it does not fail the job, since most of its findings are in test tools.
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with: { node-version: 24 }
      - run: npm audit --omit dev --workspaces=false
      - run: npm audit
        if: ${{ !cancelled() }}
        continue-on-error: true
  # The test suites of the official STAN clients, on the real server and on the embedded broker.
  foreign-suites:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      # One job for each suite, so that a suite that cannot run fails its job instead of being skipped.
      matrix:
        suite: [stan.go, stan.js, stan.py, stan.java]
    steps:
      - uses: actions/checkout@v6
      - uses: ./.github/actions/setup
      - if: matrix.suite == 'stan.py'
        uses: actions/setup-python@v6
        with: { python-version: '3.9' }
      - if: matrix.suite == 'stan.java'
        uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 17 }
      # stan.go comes from the Go module proxy.
      - if: matrix.suite != 'stan.go'
        run: git clone --depth 1 https://github.com/nats-io/${{ matrix.suite }} "$RUNNER_TEMP/${{ matrix.suite }}"
      - run: npm ci
      - run: npm run server:install
      - run: npm run build:package
      - run: node scripts/test-foreign-suites.mjs --suite-dir "$RUNNER_TEMP" --only ${{ matrix.suite }}
