# A tag such as v0.1.0 publishes its release.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: write, packages: write}
jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
    steps:
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v6
        with: {go-version: 1.26.x, check-latest: true} # the newest patch has the security fixes
      - run: sudo apt-get update && sudo apt-get install -y debootstrap qemu-user-static
      - run: sudo --preserve-env=HOME env "PATH=$PATH" make test-packages
      - run: make release
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md." bin/release/*
      - name: push the image
        env:
          IMAGE_REPOSITORY: ghcr.io/${{ github.repository }}
        run: |
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$GITHUB_TOKEN"
          skopeo copy --all oci-archive:bin/keelson-image.tar "docker://$(make -s image-name)"
          skopeo copy --all oci-archive:bin/keelson-image-kine.tar "docker://$IMAGE_REPOSITORY/kine:$GITHUB_REF_NAME"
