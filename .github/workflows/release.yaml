# A tag such as v0.1.0 publishes its release, if the full run passes on it, and .ci/passed shows that all other jobs have.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/test.yaml
  build:
    runs-on: ubuntu-24.04 # 26.04 lacks qemu-user-static
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - run: .ci/release build
      - uses: actions/upload-artifact@v4
        with: {name: release, path: bin/release}
  smoke: # the platforms on which no other test runs
    needs: [build]
    strategy:
      fail-fast: false
      matrix:
        include:
          - {platform: darwin_arm64, runner: macos-15}
          - {platform: darwin_amd64, runner: macos-15-intel}
          - {platform: linux_arm64, runner: ubuntu-24.04-arm}
          - {platform: linux_armv7, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v4
        with: {name: release, path: bin/release}
      - run: tar -xzf bin/release/keelson_*_${{ matrix.platform }}.tar.gz -C bin --strip-components=1
      - run: .ci/smoke bin/keelson
  publish:
    needs: [test, build, smoke]
    permissions: {contents: write, packages: write}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true}
      - uses: actions/download-artifact@v4
        with: {name: release, path: bin/release}
      - run: .ci/release publish
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
