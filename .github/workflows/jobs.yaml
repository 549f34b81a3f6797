# Runs jobs of .ci/run or their parts, each on its own machine.
name: jobs
on:
  workflow_call:
    inputs:
      jobs: {description: a JSON list of jobs, type: string, required: true}
      seed: {description: KEELSON_SEED, type: string, default: ""}
permissions: {contents: read}
jobs:
  run:
    name: ${{ matrix.job }}
    runs-on: ubuntu-24.04 # 26.04 lacks qemu-user-static
    timeout-minutes: 360 # above the limits in test/Makefile, so that a test that hangs prints its stacks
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
      - uses: mamba-org/setup-micromamba@v2 # for the linter, MinIO, helm, Argo CD, MySQL, and older releases of servers
        with: {init-shell: none}
      - if: matrix.job == 'unpackaged'
        run: |
          mkdir "$RUNNER_TEMP/k0s"
          gh release download "$VERSION" --repo k0sproject/k0s --pattern "k0s-$VERSION-amd64" --output "$RUNNER_TEMP/k0s/k0s"
          chmod +x "$RUNNER_TEMP/k0s/k0s"
          echo "KEELSON_K0S=$RUNNER_TEMP/k0s" >>"$GITHUB_ENV"
          docker run --rm alpine:3.22 sh -c 'apk add --quiet apk-tools-static >&2 && cat /sbin/apk.static' >"$RUNNER_TEMP/k0s/apk"
          chmod +x "$RUNNER_TEMP/k0s/apk"
          echo "$RUNNER_TEMP/k0s" >>"$GITHUB_PATH"
        env:
          GH_TOKEN: ${{ github.token }}
          VERSION: v1.34.1+k0s.0
      # The home has the checkout, the cache and the mode 0750. Some tests enter a user namespace, where even root cannot pass it.
      - run: mkdir -p ~/.cache && chmod o+x ~ ~/.cache
      - run: sudo --preserve-env=HOME,KEELSON_K0S,KEELSON_SEED env "PATH=$PATH" .ci/run "$JOB"
        env:
          JOB: ${{ matrix.job }}
          KEELSON_SEED: ${{ inputs.seed }}
      - run: awk -v job="$JOB" '$1 == job' .ci/passed >>"$GITHUB_STEP_SUMMARY"
        if: always()
        env:
          JOB: ${{ matrix.job }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with: {name: "logs-${{ matrix.job }}", path: bin/ci/*/*.log}
