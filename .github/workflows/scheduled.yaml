# All jobs, with new seeds. The summary of each has its line for .ci/passed.
name: scheduled
on:
  schedule: [{cron: "17 3 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/jobs.yaml
    with:
      jobs: '["full", "compatibility", "datastores", "addons", "installation", "endurance", "nodes", "unpackaged"]'
      seed: new
