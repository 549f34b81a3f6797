# Publishes the manual. In the repository's settings, the source of Pages must be "GitHub Actions".
name: site
on:
  push: {branches: [main]}
  workflow_dispatch:
permissions: {contents: read}
concurrency: {group: site} # one deployment at a time
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - uses: mamba-org/setup-micromamba@v2 # for mdBook
        with: {init-shell: none}
      - run: make site
      - uses: actions/upload-pages-artifact@v4
        with: {path: bin/site}
  publish:
    needs: [build]
    permissions: {pages: write, id-token: write}
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - id: deployment
        uses: actions/deploy-pages@v4
