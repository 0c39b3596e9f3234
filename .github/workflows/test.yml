# The gate, as on any other machine.
name: test
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
    inputs:
      command: {type: string, required: true}

permissions: {contents: read}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      # With the history, from which the releases are built for the upgrades.
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v5
        with: {go-version: "1.27", cache: false}
      - uses: actions/setup-java@v4
        with: {distribution: temurin, java-version: "25"}
      - uses: actions/setup-node@v4
        with: {node-version: "26"}
      - uses: actions/setup-python@v5
        with: {python-version-file: .python-version}
      # For the test tools that apt lacks.
      - uses: mamba-org/setup-micromamba@v2
      # One test is skipped with less than 16 GiB free, and a skip fails `make test-all`.
      - if: contains(inputs.command, 'test-all')
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      # The tests with networks, disks and clocks of their own need root.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" CI=true ${{ inputs.command || '.ci/run' }}
      # A test that passed on its retry has left its first failure here too.
      - if: always()
        run: |
          cd ~/.cache/thalweg/tests 2> /dev/null && [ -d failures ] || exit 0
          sudo tar --sparse -czf "$RUNNER_TEMP/failures.tar.gz" failures
      - if: always()
        uses: actions/upload-artifact@v4
        with: {name: failures, path: "${{ runner.temp }}/failures.tar.gz", if-no-files-found: ignore}
