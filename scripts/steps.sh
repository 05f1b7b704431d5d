# Runs the checks of scripts/test-dist and scripts/long, which define a function step_NAME for each. Source it after common.sh.
# shellcheck shell=bash
logs=$root/.build/logs/$(basename "$script")
selected=()

# Reads the script's arguments, which are names of steps.
select_steps() {
    for name; do
        if [[ $name == -h || $name == --help ]]; then
            usage
            echo "Steps: $(compgen -A function step_ | sed 's/^step_//' | xargs)"
            exit
        fi
        declare -F "step_$name" >/dev/null || refuse "$name"
        selected+=("$name")
    done
    rm -rf "$logs"
    mkdir -p "$logs"
}

# Unpacks the Debian package of .build/dist, and names its executable in $command.
open_packages() {
    if [[ ! -f .build/dist/SHA256SUMS ]]; then
        echo "There are no packages in .build/dist. Build them with: make dist" >&2
        exit 1
    fi
    (cd .build/dist && sha256sum --check --quiet SHA256SUMS)
    # The checks of the SDKs read each package from the folder in which it was built.
    if ! packages_are_current >&2; then
        echo "A package was rebuilt after .build/dist. Run 'make dist' again." >&2
        exit 1
    fi
    rm -rf .build/unpacked
    dpkg-deb --extract .build/dist/*.deb .build/unpacked
    command=$root/.build/unpacked/usr/bin/flotilla
}

packages_are_current() {
    local file
    for file in .build/wheel/*.whl .build/jar/flotilla-*; do cmp "$file" ".build/dist/${file##*/}" || return; done
    is_packed .build/library .build/dist/*-linux-*.tar.gz && is_packed .build/go/proxy .build/dist/*-go-proxy.tar.gz
}

is_packed() { # FOLDER ARCHIVE
    rm -rf .build/unpacked && mkdir .build/unpacked &&
        tar --extract --file "$2" --directory .build/unpacked --strip-components=1 &&
        diff --brief --recursive "$1" .build/unpacked
}

run_step() { # NAME
    local start=$SECONDS status facts
    echo "$1 ..."
    # In a condition, the step would ignore errors.
    set +e
    (set -e && "step_$1") >"$logs/$1.log" 2>&1 </dev/null
    status=$?
    set -e
    if ((status == 0)); then
        touch "$logs/$1.passed"
        # The user and system time of this shell's children, in ticks of 10 ms.
        read -ra facts <"/proc/$BASHPID/stat"
        echo "$1 passed in $((SECONDS - start)) s, with $(((facts[15] + facts[16]) / 100)) s of CPU"
    else
        echo "$1 FAILED after $((SECONDS - start)) s"
    fi
}

# Runs those of the steps that are selected, LANES at a time, in this order.
run_steps() { # LANES NAME...
    local lanes=$1 name
    # A shell without job control starts background jobs with SIGINT ignored, and some tests send that signal.
    set -m
    trap 'for job in $(jobs -p); do kill -TERM -- "-$job"; done; wait; exit 130' INT TERM
    for name in "${@:2}"; do
        [[ ${#selected[@]} == 0 || " ${selected[*]} " == *" $name "* ]] || continue
        while (($(jobs -pr | wc -l) >= lanes)); do wait -n || true; done
        touch "$logs/$name.log"
        run_step "$name" &
    done
    wait
    set +m
}

# Shows the end of each failed step's log, and exits.
finish() {
    local passed=0 failed=0 names='' name log
    for log in "$logs"/*.log; do
        if [[ -e ${log%.log}.passed ]]; then
            passed=$((passed + 1))
        else
            failed=$((failed + 1))
            names+=" $(basename "$log" .log)"
            printf '\n== The end of %s\n' "$log"
            tail --lines=60 "$log" | cut -c1-600
        fi
    done
    [[ -z $names ]] || printf '\nFailed steps:%s\n' "$names"
    # The end of a log need not name the test. These are the lines of JUnit, pytest, unittest, Go and Swift Testing that do.
    for name in $names; do
        grep -aE --max-count=5 ' \[X\] |^(FAILED|FAIL:|ERROR:) |--- FAIL|✘.* recorded an issue' "$logs/$name.log" | cut -c1-400 || true
    done
    printf '\nThe logs are in %s.\n%d passed, %d failed\n' "$logs" $passed $failed
    exit $((failed > 0))
}
