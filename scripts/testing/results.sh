# Running checks and tests for scripts/test, and summing them up.
# shellcheck shell=sh disable=SC2154

RUN_SECONDS=10800 # hangs only: the longest group of --all may take an hour or two
results=$venv/results.jsonl # written as tests end, so that it survives an interrupted run
has_results=false
flaky_option=--allow-flaky
began=$(date +%s)
: >"$temporary/checks"
: >"$temporary/notes"

# note LINE: keep a line for the summary.
note() {
    printf '  %s\n' "$1" >>"$temporary/notes"
}

# check NAME COMMAND...: run COMMAND and say how it went; show its output only if it failed.
check() {
    name=$1
    shift
    if "$@" >"$temporary/output" 2>&1; then
        printf '  ok       %s\n' "$name" | tee -a "$temporary/checks"
    else
        cat "$temporary/output"
        printf '  FAILED   %s\n' "$name" | tee -a "$temporary/checks"
    fi
}

elapsed() {
    echo "$(($(date +%s) - began)) s"
}

# run_tests ARGUMENT...: see "python -m tests.runner run --help".
run_tests() {
    $has_results || : >"$results"
    has_results=true
    echo "Tests: $* (after $(elapsed))"
    timeout --foreground --kill-after=20 $RUN_SECONDS "$venv/bin/python" -u -m tests.runner run "$results" "$@" ||
        echo "  FAILED   the run of $* ended early, with status $?" >>"$temporary/checks"
}

# summary: print the checks, the notes and the tests' results; succeed only if all went well.
summary() {
    printf '\nFinished after %s.\n' "$(elapsed)"
    cat "$temporary/checks" "$temporary/notes"
    echo
    "$venv/bin/python" -m tests.runner report "$flaky_option" "$results" && ! grep -q FAILED "$temporary/checks"
}
