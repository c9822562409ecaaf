name: Gate
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests mount file systems, create network namespaces, and need a process that reaps orphans.
    container:
      image: rust:bookworm
      options: --privileged --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/muster
            /usr/local/cargo/registry
          key: gate-${{ hashFiles('Cargo.*', 'scripts/rustc', 'tests/requirements.txt') }}
      - run: .ci/run
