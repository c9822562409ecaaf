name: macOS
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  smoke-test:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
      - run: scripts/demo
      - run: scripts/check conformance supervised
      # The runner has no root privileges or Linux namespaces, so it may skip the tests that need them.
      - run: CI=false scripts/test -E 'test(/^(alone::dev|test_server)::/)'
