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
