# Lint and type checks for JavaScript, with the tools that scripts/javascript pins.
# shellcheck shell=sh disable=SC2154

# The files that have JSDoc types. Add every new one.
TYPED_JAVASCRIPT="ood/procmon/guard/files.cjs ood/procmon/guard/fileuse.cjs ood/procmon/guard/realpaths.cjs
    tests/guard/files_test.cjs"

install_javascript_tools() {
    mkdir -p "$1"
    cp scripts/javascript/*.* "$1"
    ! cmp -s "$1/package-lock.json" "$1/installed" || return 0
    npm ci --prefix "$1" --ignore-scripts --no-audit >>"$log" 2>&1 || failed "npm ci"
    cp "$1/package-lock.json" "$1/installed"
}

# shellcheck disable=SC2086 # one word for each file
lint_javascript() {
    if ! have npm; then
        say "JavaScript is not checked: that needs npm."
        return
    fi
    install_javascript_tools "$venv/javascript"
    modules=$venv/javascript/node_modules
    check "eslint" "$modules/.bin/eslint" -c "$venv/javascript/eslint.config.cjs" $TYPED_JAVASCRIPT
    check "tsc" "$modules/.bin/tsc" --noEmit --allowJs --checkJs --strict --skipLibCheck \
        --target es2022 --lib es2022 --module node16 --typeRoots "$modules/@types" $TYPED_JAVASCRIPT
}
