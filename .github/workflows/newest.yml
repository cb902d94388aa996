name: Newest versions
# Weekly: the newest versions that the package allows, and runs too long for every commit. A failure here is not
# necessarily caused by the last commit.
on:
  schedule: [{ cron: '17 4 * * 1' }]
  workflow_dispatch:
jobs:
  installs:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - uses: actions/setup-node@v4
        with: { node-version: 20.20.2, cache: npm }
      - run: npm ci
      - run: npm run test:consumers -- --all
  contract:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 24]
        nats-server: [v2.10, latest]
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with: { node-version: '${{ matrix.node }}' }
      - run: npm ci
      - run: npm run server:install -- --nats-server ${{ matrix.nats-server }}
      - run: >-
          npm install --no-save @nestjs/common@latest @nestjs/core@latest @nestjs/microservices@latest
          @nestjs/platform-express@latest @nestjs/testing@latest
      - run: npm run build
      - run: >-
          npx vitest run --project unit --project contract --project stores --project contract-real --project traces
          --project contract-jetstream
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
      - run: npm run test:nemesis -- --minutes 20 ${{ matrix.options }}
  crashes:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with: { node-version: 20.20.2, cache: npm }
      - run: npm ci
      - run: npm run build
      - run: npx vitest run --project crashes
  # That they run, not how fast: a shared machine says little about that.
  benchmarks:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: npm run server:install
      - run: npm run bench -- --quick
