name: Release

on:
  push:
    tags: ["[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  weekly:
    uses: ./.github/workflows/weekly.yml

  files:
    needs: weekly
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
      - name: Check that the tag is the version in deno.json
        run: test "$(jq -r .version deno.json)" = "$GITHUB_REF_NAME"
      - run: npx --yes deno@2.9.11 task build:release
      # A release has files, but no folders.
      - run: tar -czf release/site.tgz -C release site && rm -r release/site
      - run: gh release create "$GITHUB_REF_NAME" release/* --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
