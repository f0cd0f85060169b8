#!/usr/bin/env bash
# Installs the libraries and programs of the tests into this checkout, unless they are current:
# npm packages, a Python environment in .venv, and the programs from conda-forge in .cache.
#
#   scripts/setup-tests.sh              all of them
#   scripts/setup-tests.sh conformance  only the conformance suite
#   scripts/setup-tests.sh site         only the programs of scripts/site
set -euo pipefail
cd "$(dirname "$0")/.."

# vitest 4, which runs the conformance suite, needs it. Debian has it from release 13 on.
NODE_MAJOR=20

# install KIND LIST FOLDER. A copy of the list in the folder shows whether it has changed since.
install() {
  cmp -s "$2" "$3/.installed" && return
  rm -rf "$3"
  "from_$1" "$2" "$3"
  cp "$2" "$3/.installed"
}

# None of these packages needs its own install script.
from_npm() { npm ci --prefix "${2%/*}" --ignore-scripts --no-audit --no-fund; }

from_pypi() {
  python3 -m venv "$2"
  "$2/bin/pip" install --quiet --disable-pip-version-check --no-compile -r "$1"
}

from_conda() {
  micromamba create --quiet --yes --prefix "$PWD/$2" \
    --override-channels --channel conda-forge --file "$1"
}

if [ "${1:-}" = site ]; then
  install conda scripts/site-packages.txt .cache/site
  exit 0
fi

if ! node -e "process.exit(parseInt(process.versions.node) >= $NODE_MAJOR ? 0 : 1)"; then
  echo "error: please install Node $NODE_MAJOR or newer, with npm" >&2
  exit 1
fi

install npm conformance/package-lock.json conformance/node_modules
[ "${1:-}" != conformance ] || exit 0

for folder in tests/{editing,identity,import,injection,lint,runtimes,stock,stores}; do
  install npm "$folder/package-lock.json" "$folder/node_modules"
done
install pypi tests/python/requirements.txt .venv

if command -v micromamba >/dev/null; then
  install conda tests/deploy/conda-packages.txt .cache/deploy
  install conda tests/lint/conda-packages.txt .cache/lint
  install conda scripts/site-packages.txt .cache/site
  install conda tests/stock/conda-packages.txt .cache/stock
  install conda tests/stores/conda-packages.txt .cache/stores
else
  echo "warning: without micromamba, the steps with MinIO, Helm, Traefik or a linter are skipped" >&2
fi
