# A tag such as v0.1.0 publishes its release.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: write, packages: write}
jobs:
  release:
    runs-on: ubuntu-24.04 # 26.04 lacks qemu-user-static
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - run: .ci/release build
      - run: .ci/release publish
        env:
          GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
