#!/usr/bin/env bash
# Runs suites of the lab on the executables of a folder, without building anything.
#
#   run.sh [--release RELEASE] FOLDER [SUITE ...]
#
# RELEASE: bookworm (the default) or trixie. SUITE: a script of this folder without ".sh"; without
# one, all that run in one container. limits and power-cut boot user-mode Linux; package and hosts
# make Debian packages, and need a release build. MARTLET_LAB_MESSAGES sets the size of activator.
#
# Exit status: 0 all ok, 1 something failed, 77 this machine does not allow it.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
release=bookworm
if [[ ${1:-} == --release ]]; then
    release=${2:?--release needs a name}
    shift 2
fi
[[ -x ${1:-}/brokerd ]] || {
    sed -n '2,10p' "$0" | cut -c3-
    exit 64
}
bin=$(cd "$1" && pwd)
shift
usual=(first-light sockets watchdog journal recovery sandbox instances why credentials activator)
all="${usual[*]} limits power-cut package hosts"
(($#)) || set -- "${usual[@]}"
for suite in "$@"; do
    [[ " $all " == *" $suite "* ]] || {
        echo "run.sh: $suite is no suite; there are: $all" >&2
        exit 64
    }
done
cd "$here/../../.."
files=$(mktemp -d)
trap 'rm -rf "$files"' EXIT
mkdir -m 755 "$files/installed"
DESTDIR=$files/installed NOSTRIP=1 Tools/install --bin "$bin"
# A debug build needs Swift's libraries, which no package of Debian has.
ldd "$bin"/{brokerd,martlet,martlet-activatord,martlet-cluster} |
    awk '$2 == "=>" && $3 !~ "^(/usr)?/lib" && $3 ~ "^/" { print $3 }' | sort -u |
    xargs -r install -m 644 -t "$files/installed/usr/lib"

packages() {
    [[ ! -d $files/packages ]] || return 0
    mkdir -p -m 755 "$files/packages" "$files/packages/srv"
    for version in 0.1.0 0.1.1; do
        mv "$(Tools/package-deb --quick --bin "$bin" --version $version)" "$files/packages/srv/"
    done
}
worst=0
for suite in "$@"; do
    echo "=== $suite ($release)"
    case $suite in
    limits | power-cut) command=(uml.sh "$suite.sh" "$files/installed") ;;
    package) packages && command=(boot.sh "$release" package.sh "$files/packages") ;;
    hosts) packages && command=(hosts.sh "$release" "$files/packages/srv") ;;
    *) command=(boot.sh "$release" "$suite.sh" "$files/installed") ;;
    esac
    status=0
    "$here/${command[0]}" "${command[@]:1}" || status=$?
    ((status == 0 || worst == 1)) || worst=$status
done
exit $worst
