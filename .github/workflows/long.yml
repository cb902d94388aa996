name: Long parts
# Runs each part of .ci/long as a job, for weekly.yml and release.yml.
on: workflow_call
permissions: { contents: read }
jobs:
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs: { names: '${{ steps.list.outputs.names }}' }
    steps:
      - uses: actions/checkout@v7
      - id: list
        run: echo "names=$(bash .ci/long --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"
  long:
    needs: parts
    runs-on: ubuntu-24.04
    timeout-minutes: 110
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v7
        with: { fetch-depth: 0 }
      - uses: ./.github/actions/setup
      - run: npm ci
      - run: bash .ci/long ${{ matrix.part }}
