name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  versions:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
      - run: scripts/release check "$GITHUB_REF_NAME"

  gate:
    needs: versions
    uses: ./.github/workflows/gate.yml

  packages:
    needs: versions
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # Debian 12 is the oldest system on which the packages run. Buildah needs the privileges.
    container:
      image: rust:bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
      - run: scripts/package
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.runner }}
          path: target/packages
          if-no-files-found: error

  release:
    needs: [gate, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: packages-*
          path: target
      - run: scripts/release collect target/artefacts target/packages-*
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/artefacts
          overwrite: true
      - run: scripts/release publish "$GITHUB_REF_NAME" target/artefacts
        env:
          RELEASE_TOKEN: ${{ secrets.RELEASE_TOKEN }}
          PYPI_TOKEN: ${{ secrets.PYPI_TOKEN }}
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
