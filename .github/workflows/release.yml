name: Release
# Publishes the tag that `node scripts/release.mjs VERSION` has made. See contributing/releasing.md.
on:
  push: { tags: ['v[0-9]+.[0-9]+.[0-9]+*'] }
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - name: Check that the tag names the version of the package
        run: |
          expected=v$(node -p 'require("./package.json").version')
          [ "$GITHUB_REF_NAME" = "$expected" ] || { echo "expected the tag $expected, got $GITHUB_REF_NAME"; exit 1; }
      # npm accepts provenance only if the manifest names the repository that has built the package.
      - name: Name the repository in the manifest
        run: npm pkg set repository.type=git "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
      - run: bash .ci/run
      - name: Keep the tarball that the gate has tested
        run: cp .cache/nestjs-stan.tgz "nestjs-stan-${GITHUB_REF_NAME#v}.tgz"
      - uses: actions/upload-artifact@v4
        with: { name: tarball, path: 'nestjs-stan-*.tgz', if-no-files-found: error }
  # The jobs with credentials run no code of the project or its dependencies, and each can be rerun alone.
  release:
    needs: gate
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with: { name: tarball }
      - name: Create the release, with the tarball
        env:
          GH_TOKEN: ${{ github.token }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          gh release create "$GITHUB_REF_NAME" ./nestjs-stan-*.tgz \
            --repo "$GITHUB_REPOSITORY" --verify-tag --prerelease="$IS_PRERELEASE" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
  publish:
    needs: release
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with: { name: tarball }
      - uses: actions/setup-node@v4
        with: { node-version: 24 }
      - name: Publish with provenance
        env:
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
          DIST_TAG: ${{ contains(github.ref_name, '-') && 'next' || 'latest' }}
        run: |
          registry=$(npm config get registry)
          echo "${registry#*:}:_authToken=\${NPM_TOKEN}" >.npmrc
          npm publish ./nestjs-stan-*.tgz --provenance --access public --tag "$DIST_TAG"
