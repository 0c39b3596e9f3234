# Every suite and security advisories, each night and before a release. Each night, also a search with new seeds.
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

  # A new seed may find a bug that no recent change has caused, so the search does not hold up a release.
  search:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    uses: ./.github/workflows/test.yml
    with: {command: make simulate MINUTES=60}

  advisories:
    uses: ./.github/workflows/test.yml
    with: {command: make advisories}
