# The suites that take too long to run for each change.
name: scheduled
on:
  schedule: [{cron: "17 3 * * *"}]
  workflow_dispatch:
  workflow_call:
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/jobs.yaml
    with:
      jobs: >-
        ["upstream", "kubernetes", "managed", "galera", "servers", "minio", "helm", "kine", "image", "packages",
        "k0s", "node", "noise", "patroni", "argocd", "flux", "controllers", "controlplanes", "browser", "gray", "failovers",
        "simulation", "promotions", "conformance"]
