# Shared by the scripts in this folder. Sourcing it changes to the project's root.
# shellcheck shell=bash
script=$(realpath "$0")
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
root=$PWD

# Prints the comment at the top of the script.
usage() { sed -n '2,/^set /s/^# \?//p' "$script"; }

refuse() {
    echo "$(basename "$script"): unknown argument '$1'; see --help" >&2
    exit 2
}

no_arguments() {
    case ${1:-} in
    '') ;;
    -h | --help) usage && exit ;;
    *) refuse "$1" ;;
    esac
}

# Runs `swift build`. The compiler takes less CPU time with jemalloc, so it gets that if it is installed.
swift_build() {
    local allocator
    allocator=/usr/lib/$(uname --machine)-linux-gnu/libjemalloc.so.2
    if [[ -e $allocator ]]; then LD_PRELOAD=$allocator swift build "$@"; else swift build "$@"; fi
}
