name: Set up
description: Node, plus Go and micromamba, with which `npm run server:install` gets the NATS servers and mongod.
runs:
  using: composite
  steps:
    - uses: actions/setup-node@v7
      with: { node-version: 26, cache: npm }
    - uses: actions/setup-go@v7
      with: { go-version: stable }
    - uses: mamba-org/setup-micromamba@v3
