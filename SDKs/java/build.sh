# Shell functions that scripts/check-java, scripts/jar and the conformance build share. Source it from bash.
# shellcheck shell=bash

sdk=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$sdk/../.." && pwd)

debian_jars() {
    local IFS=: paths=()
    for name in "$@"; do paths+=("/usr/share/java/$name.jar"); done
    echo "${paths[*]}"
}

jackson=$(debian_jars jackson-{core,databind,annotations})
# The tests of SQL steps need the driver.
junit=$(debian_jars junit-jupiter-{api,engine} junit-platform-{commons,engine,launcher,console,reporting} \
    opentest4j opentest4j-reporting-{events,schema} apiguardian-api picocli postgresql)
# These make a short-lived JVM start sooner.
quick=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xshare:auto)

setup_java() {
    "$root/scripts/setup" default-jdk-headless libjackson2-databind-java junit5 gcc postgresql libpostgresql-jdbc-java
}

# Usage: compile OUTPUT CLASS_PATH SOURCE_FOLDER...
compile() {
    local output=$1 class_path=$2 files
    shift 2
    mapfile -t files < <(find "$@" -name '*.java' | sort)
    # The manifests of Debian's jars name jars that need not be installed, hence -path.
    javac "${quick[@]/#/-J}" --release 17 -encoding UTF-8 -g -proc:none -Xlint:all,-path -Werror \
        -d "$output" -cp "$class_path" "${files[@]}"
}

# Prints the folder of native files within the classes. The JVM calls x86_64 amd64.
native_folder() { echo "$1/flotilla/native/linux-$(uname -m | sed s/x86_64/amd64/)"; }

# Usage: compile_sdk OUTPUT [SOURCE_FOLDER...]. Builds the classes and the JNI bridge, without libflotilla.so.
compile_sdk() {
    local output=$1 jdk
    shift
    jdk=$(dirname "$(dirname "$(readlink -f "$(command -v javac)")")")
    rm -rf "$output"
    mkdir -p "$(native_folder "$output")"
    gcc -std=gnu11 -O2 -Wall -Wextra -Wno-unused-parameter -Werror -shared -fPIC -fvisibility=hidden -s \
        -I "$root/SDKs/c" -I "$jdk/include" -I "$jdk/include/linux" \
        -o "$(native_folder "$output")/libflotilla_jni.so" "$sdk/src/main/c/flotilla_jni.c" -ldl -lpthread
    compile "$output" "$jackson:$junit" "$sdk/src/main/java" "$@"
}
