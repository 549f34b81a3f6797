name: test
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
permissions: {contents: read}
jobs:
  test: # the parts of the job full
    uses: ./.github/workflows/jobs.yaml
    with:
      jobs: '["unit", "lint", "race", "databases", "suites", "apiserver", "clusters", "long", "hostile", "site"]'
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - run: make vulnerabilities
