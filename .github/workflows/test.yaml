name: test
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0} # for the version
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - uses: actions/cache@v5
        with:
          path: ~/.cache/keelson/bin
          key: tools-${{ hashFiles('test/harness/tools.go', 'Makefile') }}
      - run: sudo --preserve-env=HOME env "PATH=$PATH" .ci/run
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - run: make vulnerabilities
