# The suites that take too long to run for each change.
name: scheduled
on:
  schedule: [{cron: "17 3 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/jobs.yaml
    with:
      jobs: '["upstream", "kubernetes", "releases", "managed", "galera", "minio", "helm", "kine", "image", "packages", "node", "noise", "patroni", "argocd", "controlplanes", "browser", "gray"]'
