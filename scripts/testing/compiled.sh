# ood for scripts/test as its Debian package has it: compiled, in a virtual environment of its own.
# It is built beside the unit tests, and kept until a source changes.
# shellcheck shell=sh disable=SC2154

BUILD_SECONDS=1800 # hangs only: a quiet machine needs some two minutes
packaged=$venv/packaged
build=

# source_digest: print a digest of the package's sources, and of its place.
source_digest() {
    {
        echo "$packaged"
        "$python" -VV
        find ood twisted docs/*.md requirements scripts/build scripts/lib.sh setup.* pyproject.toml \
            README.md LICENSE \
            -type f ! -path '*/.*' ! -path '*/__pycache__/*' ! -name '*.so' ! -name 'dropin.cache*' \
            -exec sha256sum {} + | LC_ALL=C sort
    } | sha256sum
}

is_packaged() {
    [ "$(cat "$packaged/digest" 2>/dev/null)" = "$(source_digest)" ]
}

# begin_build: build it in the background, unless it is up to date.
begin_build() {
    [ -z "$build" ] && ! is_packaged || return 0
    find_compiler || {
        note "not here: a C compiler and Python's headers, to test ood as its package has it"
        return 0
    }
    rm -rf "$packaged"
    source_digest >"$temporary/digest"
    # Without the C compiler's optimizations, which take longer than they save in the tests.
    MYPYC_OPT_LEVEL=0 PYTHON=$python timeout "$BUILD_SECONDS" sh scripts/build --installed "$packaged" \
        >"$temporary/build" 2>&1 </dev/null &
    build=$!
}

# end_build: wait for the build, and record its result.
end_build() {
    [ -n "$build" ] || return 0
    say "Waiting until ood is compiled ..."
    check "scripts/build" wait_for_build
    build=
}

wait_for_build() {
    if wait "$build"; then
        mv "$temporary/digest" "$packaged/"
    else
        cat "$temporary/build"
        return 1
    fi
}

cancel_build() {
    [ -z "$build" ] || kill "$build" 2>/dev/null || :
}

# use_packaged: have integration tests run the compiled ood, if it is up to date.
use_packaged() {
    is_packaged || return 0
    export OOD_TEST_PYTHON="$packaged/bin/python"
    say "Integration tests run ood as packaged, compiled."
}

# add_compiled: put the compiled modules beside their sources, where Python prefers them.
add_compiled() {
    end_build
    is_packaged || die "ood could not be compiled"
    (
        cd "$packaged"/lib/python*/site-packages || exit
        find ood ood__mypyc.*.so -name '*.so' -exec cp --parents {} "$root" \;
    )
}

# remove_compiled: they would hide later changes of the sources.
remove_compiled() {
    find "$root/ood" "$root"/ood__mypyc.*.so -name '*.so' -delete 2>/dev/null || :
}
