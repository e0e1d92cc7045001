# ood for scripts/test as its Debian package has it: compiled, in a virtual environment of its own.
# It is built beside the set-up, and kept until a source changes.
# shellcheck shell=sh disable=SC2154

BUILD_SECONDS=1800 # hangs only: a quiet machine needs some two minutes
packaged=$venv/packaged
dist=$venv/dist
build=

# digest_files PATH...: print the digest of each file that isn't generated.
digest_files() {
    find "$@" -type f ! -path '*/.*_cache/*' ! -name '.*.sw?' ! -path '*/__pycache__/*' ! -name '*.so' \
        ! -name 'dropin.cache*' -exec sha256sum {} + | LC_ALL=C sort
}

# source_digest: print a digest of the package's sources, and of its place.
source_digest() {
    {
        echo "$packaged"
        "$python" -VV
        digest_files ood ood_launcher.py twisted docs requirements scripts/build scripts/lib.sh setup.* \
            pyproject.toml scripts/debian scripts/*.py README.md CHANGELOG.md LICENSE
    } | sha256sum
}

is_packaged() {
    [ "$(cat "$packaged/digest" 2>/dev/null)" = "$(source_digest)" ]
}

# begin_build: build it in the background, unless it is up to date.
begin_build() {
    [ -z "$build" ] && ! is_packaged || return 0
    find_compiler || die "compiling needs a C compiler and Python's headers; run: sudo apt install gcc python3-dev"
    rm -rf "$packaged" "$dist"
    source_digest >"$temporary/digest"
    if have dpkg-deb && [ "$python" = /usr/bin/python3 ]; then
        set -- "$temporary/dist"
    else
        set -- --installed "$packaged"
    fi
    # Without optimizations and compression, which take longer than they save in the tests.
    MYPYC_OPT_LEVEL=0 DPKG_DEB_COMPRESSOR_TYPE=none PYTHON=$python timeout "$BUILD_SECONDS" \
        sh scripts/build "$@" >"$temporary/build" 2>&1 </dev/null &
    build=$!
}

end_build() {
    [ -n "$build" ] || return 0
    say "Waiting until ood is compiled ..."
    wait "$build" || log=$temporary/build failed scripts/build
    build=
    [ ! -d "$temporary/dist" ] || unpack_package
    mv "$temporary/digest" "$packaged/"
}

# unpack_package: keep the package in $dist, and its /opt/ood in $packaged.
unpack_package() {
    mv "$temporary/dist" "$dist"
    dpkg-deb -x "$dist"/ood_*.deb "$dist/files"
    mv "$dist/files/opt/ood" "$packaged"
    sed -i "1s|/opt/ood|$packaged|" "$packaged/bin/ood" "$packaged/bin/twistd"
}

cancel_build() {
    [ -z "$build" ] || kill "$build" 2>/dev/null || :
}

# use_packaged: have integration tests run the compiled ood, if it is up to date.
use_packaged() {
    is_packaged || return 0
    export OOD_TEST_PYTHON="$packaged/bin/python"
    for package in "$dist"/ood_*.deb; do
        [ ! -e "$package" ] || export OOD_TEST_PACKAGE="$package"
    done
    say "Integration tests run ood as packaged, compiled."
}

# use_compiled: have all tests run the compiled ood. For unit tests, its modules are put beside their
# sources, where Python prefers them.
use_compiled() {
    end_build
    is_packaged || die "the source code changed while ood was compiled; run this again"
    use_packaged
    (
        cd "$packaged"/lib/python*/site-packages || exit
        find ood ood__mypyc.*.so -name '*.so' -exec cp --parents {} "$root" \;
    )
}

# remove_compiled: they would hide later changes of the sources.
remove_compiled() {
    find "$root/ood" "$root"/ood__mypyc.*.so -name '*.so' -delete 2>/dev/null || :
}
