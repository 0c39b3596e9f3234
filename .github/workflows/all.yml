# Every suite, new seeds, and security advisories: each night, and before a release.
name: test-all
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
  workflow_call:

permissions: {contents: read}

jobs:
  all:
    uses: ./.github/workflows/test.yml
    with: {command: make verify test-all}

  advisories:
    uses: ./.github/workflows/test.yml
    with: {command: make advisories}
