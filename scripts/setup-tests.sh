#!/usr/bin/env bash
# Installs the libraries and programs of the tests into this checkout, unless they are current:
# npm packages, a Python environment in .venv, and the programs from conda-forge in .cache.
#
#   scripts/setup-tests.sh          all but `engines`, which needs root and 2 GB
#   scripts/setup-tests.sh PART...  only these
set -euo pipefail
cd "$(dirname "$0")/.."

PARTS=(
  azurite conformance deploy editing identity import injection lint minio node openapi outbox
  providers python reference runtimes site stock wsgi
)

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
  local pip_install=("$2/bin/pip" install --quiet --disable-pip-version-check --no-compile)
  # uv takes a fifth of the time, but does not read pip's settings for mirrors and certificates.
  if [[ $("$2/bin/pip" config list) != *index* ]]; then
    "${pip_install[@]}" --constraint "$1" uv
    "$2/bin/uv" pip install --quiet --python "$2" -r "$1" && return
  fi
  "${pip_install[@]}" -r "$1"
}

from_conda() {
  micromamba create --quiet --yes --prefix "$PWD/$2" \
    --override-channels --channel conda-forge --file "$1"
}

# A Debian 13 system in a folder, from the mirror that this system uses.
from_debian() {
  local mirror
  # shellcheck disable=SC2016 # apt expands it.
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
  mkdir -p "$2"
  unshare --mount --pid --fork --mount-proc mmdebstrap --quiet --variant=apt \
    --dpkgopt=force-unsafe-io --include="$(paste -sd, "$1")" trixie "$2" ${mirror:+"$mirror"}
}

engines() {
  if [ "$EUID" = 0 ] && command -v mmdebstrap >/dev/null; then
    install debian tests/engines/debian-packages.txt .cache/engines/debian
    conda_packages tests/engines/conda-packages.txt .cache/engines/conda
  else
    echo "warning: without root and mmdebstrap, the container engines are not installed" >&2
  fi
}

npm_packages() {
  if ! node -e "process.exit(parseInt(process.versions.node) >= $NODE_MAJOR ? 0 : 1)"; then
    echo "error: please install Node $NODE_MAJOR or newer, with npm" >&2
    exit 1
  fi
  install npm "$1/package-lock.json" "$1/node_modules"
}

conda_packages() {
  if command -v micromamba >/dev/null; then
    install conda "$1" "$2"
  else
    echo "warning: without micromamba, the programs of $1 are not installed" >&2
  fi
}

[ $# -gt 0 ] || set -- "${PARTS[@]}"
for part; do
  case $part in
    azurite) npm_packages tests/stores ;;
    deploy) conda_packages tests/deploy/conda-packages.txt .cache/deploy ;;
    conformance | editing | identity | import | injection | openapi | runtimes)
      npm_packages "tests/$part"
      ;;
    engines) engines ;;
    lint | stock)
      npm_packages "tests/$part"
      conda_packages "tests/$part/conda-packages.txt" ".cache/$part"
      ;;
    minio) conda_packages tests/stores/conda-packages.txt .cache/stores ;;
    node) conda_packages .ci/conda-packages.txt .cache/node ;;
    outbox | wsgi) install pypi "tests/$part/requirements.txt" ".cache/$part" ;;
    providers | reference)
      npm_packages "tests/$part"
      install pypi "tests/$part/requirements.txt" ".cache/$part"
      ;;
    python) install pypi tests/python/requirements.txt .venv ;;
    site) conda_packages scripts/site-packages.txt .cache/site ;;
    *) echo "error: no part '$part'; the parts are ${PARTS[*]}" >&2 && exit 2 ;;
  esac
done
