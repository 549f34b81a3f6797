# Runs jobs of .ci/run, each on its own machine.
name: jobs
on:
  workflow_call:
    inputs:
      jobs: {description: a JSON list of jobs, type: string, required: true}
permissions: {contents: read}
jobs:
  run:
    name: ${{ matrix.job }}
    runs-on: ubuntu-24.04 # 26.04 lacks qemu-user-static
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(inputs.jobs) }}
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0} # for the version, and the last release
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - uses: actions/cache@v5
        with:
          path: ~/.cache/keelson/bin
          key: tools-${{ matrix.job }}-${{ hashFiles('test/harness/tools.go', 'test/harness/kube.go', 'Makefile') }}
      - uses: mamba-org/setup-micromamba@v2 # for the linter, MinIO, helm, Argo CD and older releases of Kubernetes
        with: {init-shell: none}
      - run: sudo --preserve-env=HOME env "PATH=$PATH" .ci/run "$JOB"
        env:
          JOB: ${{ matrix.job }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with: {name: "logs-${{ matrix.job }}", path: bin/ci/*.log}
