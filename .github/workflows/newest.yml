name: Newest versions
# Weekly: the newest versions that the package allows, and runs too long for every commit. A failure here is not
# necessarily caused by the last commit.
on:
  schedule: [{ cron: '17 4 * * 1' }]
  workflow_dispatch:
jobs:
  # The gate, with the tests and steps that it leaves out for each commit.
  full-gate:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: bash .ci/run --full
  # Known vulnerabilities in what users install. The second audit also covers the packages that the build inlines, but
  # it does not fail the job, since most of its findings are in test tools.
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with: { node-version: 24 }
      - run: npm audit --omit dev --workspaces=false
      - run: npm audit
        if: ${{ !cancelled() }}
        continue-on-error: true
  installs:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: npm run server:install
      - run: node scripts/test-consumers.mjs --all
  contract:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 24, 26]
        nats-server: [v2.10, latest]
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with: { node-version: '${{ matrix.node }}' }
      - run: npm ci
      - run: npm run server:install -- --nats-server ${{ matrix.nats-server }}
      # The newest NATS client needs Node 22.
      - run: >-
          npm install --no-save @nestjs/common@latest @nestjs/core@latest @nestjs/microservices@latest
          @nestjs/platform-express@latest @nestjs/testing@latest
          ${{ matrix.node != 20 && '@nats-io/transport-node@latest @nats-io/jetstream@latest' || '' }}
      - run: npm run build
      - run: >-
          npx vitest run --project unit --project contract --project stores --project contract-real --project differential
          --project contract-jetstream
  # The contract tests on Nest 9 and 10, and each optional peer at both ends of its range.
  peer-versions:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        include:
          - { node: 20, script: test-nest-versions.mjs --all 9.4.3 }
          - { node: 20, script: test-nest-versions.mjs --all 10.0.0 }
          - { node: 20, script: test-nest-versions.mjs --all 10 }
          - { node: 20, script: test-peer-versions.mjs oldest }
          - { node: 26, script: test-peer-versions.mjs newest }
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with: { node-version: '${{ matrix.node }}' }
      - run: npm ci
      - run: npm run server:install
      - run: npm run build
      - run: node scripts/${{ matrix.script }}
  # The habits of handlers on the oldest and the newest version of each database library.
  library-versions:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with: { node-version: 24 }
      - run: npm ci
      - run: npm run server:install
      - run: node scripts/test-library-versions.mjs
  # Longer than each commit has time for.
  nemesis:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        options: ['--topology single', '--topology cluster', '--topology ft', '--broker jetstream --topology cluster']
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: npm run server:install
      - run: node scripts/nemesis.mjs --minutes 20 ${{ matrix.options }}
  # The gate has a short form of each of these.
  long-runs:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        command:
          - TEST_SEEDS=1-4 npx vitest run --project faults-real test/faults/migrate/whole-move
          - TEST_SEEDS=1-24 npx vitest run --project faults-real test/faults/migrate/positions.real.spec.ts
          - TEST_SEEDS=1-80 npx vitest run --project differential
          - TEST_ROUNDS=8 npx vitest run --project stress test/stress/broker
          - DAY_SEEDS=1-1000 npx vitest run --project unit test/unit/models/ordinary-days.spec.ts
          - DAY_SEEDS=1-1000 npx vitest run --project unit test/unit/models/bad-days.spec.ts
          - npx vitest run --project stress test/stress/growth
          - npx vitest run --project stress test/stress/soak
          - MATRIX=. npx vitest run --project faults-real test/faults/matrix
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: npm run server:install
      - run: npm run build
      - run: ${{ matrix.command }}
  # A rolling deploy: one instance of the outbox ledgers runs on an earlier release.
  earlier-release:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: npm run server:install
      - run: npm run build
      - name: Build 0.5.0
        run: git worktree add ../peer 535a3649 && cd ../peer && npm ci && npm run build
      - run: >-
          OUTBOX_LEDGER_PEER=$(realpath ../peer) npx vitest run --project faults-real --project faults-jetstream
          test/faults/outbox-ledger test/faults/commit-order-ledger
  # Ordinary handler options must do no worse than on the last release.
  release-grid:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: npm run build
      - run: node scripts/release-grid.mjs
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
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - if: matrix.suite == 'stan.py'
        uses: actions/setup-python@v5
        with: { python-version: '3.9' }
      - if: matrix.suite == 'stan.java'
        uses: actions/setup-java@v4
        with: { distribution: temurin, java-version: 17 }
      # stan.go comes from the Go module proxy.
      - if: matrix.suite != 'stan.go'
        run: git clone --depth 1 https://github.com/nats-io/${{ matrix.suite }} "$RUNNER_TEMP/${{ matrix.suite }}"
      - run: npm ci
      - run: npm run server:install
      - run: npm run build:package
      - run: node scripts/test-foreign-suites.mjs --suite-dir "$RUNNER_TEMP" --only ${{ matrix.suite }}
  # Checks only that the benchmarks run: timings on a shared machine mean little.
  benchmarks:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: npm run server:install
      - run: npm run bench -- --quick
