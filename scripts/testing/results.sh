# Running checks and tests for scripts/test, and summing them up.
# shellcheck shell=sh disable=SC2154

JOBS=4             # tests wait more than they compute: this many keep two processors busy
TRIAL_SECONDS=3300 # hangs only: with two slow cores, the longest run needs about 35 minutes
RETRIES_MAX=5      # more failures are never chance
passed=0 failed=0 skipped=0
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

# run_trial TITLE ARGUMENT...: run trial; set $status, and keep the output in $temporary/output.
run_trial() {
    title=$1
    shift
    echo "$title"
    {
        status=0
        timeout --kill-after=20 $TRIAL_SECONDS "$venv/bin/python" -m twisted.trial \
            --temp-directory="$temporary/trial" "$@" 2>&1 || status=$?
        echo "$status" >"$temporary/status"
    } | tee "$temporary/output"
    read -r status <"$temporary/status"
    case $status in 124 | 137) note "ended after $TRIAL_SECONDS s, or killed: $title" ;; esac
}

# trial TITLE ARGUMENT...: run trial once, and record its results.
trial() {
    run_trial "$@"
    record
}

record() {
    # shellcheck disable=SC2046 # three numbers
    add $(counts)
    failed_tests | sed 's/^/  FAILED   /' >>"$temporary/checks"
}

# add PASSED FAILED SKIPPED: add them to the totals.
add() {
    passed=$((passed + $1)) failed=$((failed + $2)) skipped=$((skipped + $3))
}

# counts: print "passed failed skipped" for the last run, from a line such as
# "FAILED (skips=1, failures=2, errors=1, successes=40)". A run that was ended before that line
# counts as one failure more than its output shows.
counts() {
    awk -v status="$status" '
        function count(key) {
            return match(line, key "=[0-9]+") \
                ? substr(line, RSTART + length(key) + 1, RLENGTH - length(key) - 1) : 0
        }
        /\[OK\]$/ { passed++ }
        /[^ ].* \[(ERROR|FAIL)\]$/ { failed++ }
        /\[SKIPPED\]$/ { skipped++ }
        /^(PASSED|FAILED)( \(.*\))?$/ { line = $0 }
        END {
            if (line) {
                passed = count("successes") + count("expectedFailures")
                failed = count("failures") + count("errors") + count("unexpectedSuccesses")
                skipped = count("skips")
            }
            if (status != 0 && (failed == 0 || !line)) failed++
            print passed + 0, failed + 0, skipped + 0
        }' "$temporary/output"
}

# failed_tests: print the last run's failed tests, each once, even if it had several errors.
failed_tests() {
    awk '/^\[[A-Z]+\]$/ { bad = /FAIL|ERROR/ }
        bad && /^tests(\.[A-Za-z0-9_]+)+$/ && !seen[$0]++' "$temporary/output"
}

# integration_tests TITLE NAMES: run these of tests.integration. A test that fails is run once more
# by itself, since a busy machine can be too slow for real processes. If it passes then, the summary
# names it: that is a fault to find. Unit tests get no second chance.
integration_tests() {
    # shellcheck disable=SC2046,SC2086 # one word for each name
    run_trial "$1" -j$JOBS $(printf 'tests.integration.%s\n' $2)
    # shellcheck disable=SC2046
    set -- $(failed_tests)
    if [ "$status" -ne 1 ] || [ $# -eq 0 ] || [ $# -gt $RETRIES_MAX ]; then
        record
        return
    fi
    # shellcheck disable=SC2046 # the failed ones count by their second run
    add $(counts | awk '{ print $1, 0, $3 }')
    for test in "$@"; do
        trial "Once more: $test" "$test"
        [ "$status" -ne 0 ] || note "passed only the second time, a fault to find: $test"
    done
}

# summary: print the checks, the notes and the closing line; succeed only if all went well.
summary() {
    echo
    cat "$temporary/checks" "$temporary/notes"
    printf '\n%d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
    [ "$failed" -eq 0 ] && ! grep -q FAILED "$temporary/checks"
}
