# shellcheck shell=bash
# Runs a Python suite. The script tests/SUITE/run sources this file with its own arguments, calls `prepare`, builds what
# only that suite needs, and ends with `run_suite`.
#
# The modules in this folder are on the import path of every suite. A suite imports nothing from another suite.
set -euo pipefail
THALWEG_BIN=$(realpath "${1:?usage: $0 BINARY [arguments of pytest]}")
arguments=("${@:2}")
support=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
cache=$(realpath -m "${THALWEG_CACHE:-$HOME/.cache/thalweg}")
export THALWEG_BIN THALWEG_CACHE="$cache" PYTHONPATH="$support" PYTHONDONTWRITEBYTECODE=1 AWS_EC2_METADATA_DISABLED=true

# prepare NAME [TOOL...] enters the suite's folder and its virtual environment, $venv. Outside CI, it exits with a notice
# if a tool is missing. Suites without a requirements.txt share one environment.
prepare() {
  local tool environment=python-suites requirements=("$support/requirements.txt")
  cd "$(dirname "$0")"
  if [ -z "${CI:-}" ]; then
    python3 -c 'import ensurepip, venv' 2> /dev/null || { echo "not tested: $1: python3 lacks venv"; exit; }
    for tool in "${@:2}"; do
      command -v "$tool" > /dev/null || { echo "not tested: $1: no $tool"; exit; }
    done
  fi
  if [ -e requirements.txt ]; then
    environment=$1
    requirements+=(requirements.txt)
  fi
  venv="$cache/$environment"
  mkdir -p "$venv"
  # Several runs may need the environment at once.
  {
    flock 9
    cat "${requirements[@]}" > "$venv/requirements.txt"
    "$support/../../.ci/venv" "$environment" "$venv/requirements.txt" > /dev/null
  } 9> "$venv/lock"
  export PATH="$venv/bin:$PATH"
}

# If the first argument after BINARY is a script such as measure.py, runs it instead of the suite.
run_measurement_if_named() {
  if [[ ${arguments[0]:-} = measure* ]]; then exec python "${arguments[0]%.py}.py" "${arguments[@]:1}"; fi
}

# run_suite [FILE...] lints the suite and this folder, type-checks the files and what they import, and runs pytest.
run_suite() {
  local config="$support/pyproject.toml"
  ruff check --config "$config" --no-cache -q . "$support"
  ruff format --config "$config" --no-cache -q --check . "$support"
  [ $# = 0 ] || mypy --config-file "$config" --cache-dir "$venv/mypy" --no-error-summary "$@"
  exec pytest -c "$config" --rootdir . --confcutdir . "${arguments[@]}"
}
