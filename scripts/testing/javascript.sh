# Lint, format and type checks for JavaScript, with the tools that scripts/javascript pins.
# shellcheck shell=sh disable=SC2154

# checked_javascript: print each JavaScript file that isn't exempt. This needs no git history.
checked_javascript() {
    find . \( -name .git -o -name '.venv*' -o -name node_modules -o -name '_trial_temp*' \
        -o -path ./build -o -path ./dist -o -path ./site -o -path ./ood/api/admin/vendor \) -prune -o \
        -type f \( -name '*.js' -o -name '*.[cm]js' -o -name '*.jsx' \) -printf '%P\n' |
        grep -vxFf scripts/javascript/exempt.txt
}

# with_javascript COMMAND...: run COMMAND with those files as further arguments.
with_javascript() {
    checked_javascript | xargs -d '\n' "$@"
}

install_javascript_tools() {
    mkdir -p "$1"
    cp scripts/javascript/*.* "$1"
    ! cmp -s "$1/package-lock.json" "$1/installed" || return 0
    npm ci --prefix "$1" --ignore-scripts --no-audit >>"$log" 2>&1 || failed "npm ci"
    cp "$1/package-lock.json" "$1/installed"
}

lint_javascript() {
    if ! have npm; then
        say "JavaScript is not checked: that needs npm."
        return
    fi
    linters=$venv/javascript
    install_javascript_tools "$linters"
    check "eslint" with_javascript "$linters/node_modules/.bin/eslint" --max-warnings 0 \
        -c "$linters/eslint.config.cjs"
    check "prettier" with_javascript "$linters/node_modules/.bin/prettier" --check
    check "tsc" with_javascript node "$linters/check-types.cjs"
}
