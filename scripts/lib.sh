# POSIX sh functions shared by the scripts in this directory. Before sourcing, set $script (the
# script's name for messages), $root (the checkout) and $log (a file for the output of tools).
# shellcheck shell=sh disable=SC2154

# pip would treat another environment's packages on these paths as already installed.
unset PYTHONPATH PYTHONHOME

# say LINE...: print progress to stderr, leaving stdout for results.
say() {
    printf '%s\n' "$@" >&2
}

# die LINE: print a one-line error and exit.
die() {
    say "$script: $1"
    exit 1
}

# usage: print the comment at the top of the script, and exit.
usage() {
    exec sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$root/$script"
}

have() {
    command -v "$1" >/dev/null 2>&1
}

# as_root COMMAND...: run COMMAND as root, or return 127 if that would need a password.
as_root() {
    if [ "$(id -u)" -eq 0 ]; then
        "$@"
    elif have sudo && sudo -n true 2>/dev/null; then
        sudo -n "$@"
    else
        return 127
    fi
}

# apt_install PACKAGE...: install Debian packages, if apt and root access are available.
apt_install() {
    have apt-get || return 127
    as_root true || return 127
    say "Installing $* ..."
    apt_get install --no-install-recommends --no-remove "$@"
}

# apt_get ARGUMENT...: run apt-get without questions, with fresh package lists.
apt_get() {
    if [ -z "${apt_is_fresh:-}" ]; then
        # A third-party source that fails must not keep Debian's own from being used.
        apt_when_unlocked update || :
        apt_is_fresh=yes
    fi
    apt_when_unlocked -y -o Dpkg::Options::=--force-confold "$@"
}

# apt_when_unlocked ARGUMENT...: run apt-get, waiting up to ten minutes for another one, such as
# apt-daily. Its own timeout covers only dpkg's lock.
apt_when_unlocked() {
    for apt_attempt in $(seq 300); do
        as_root env DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 LANGUAGE= apt-get -qq "$@" >>"$log" 2>&1 && return
        tail -n 2 "$log" | grep -q '^E: Could not get lock' || break
        [ "$apt_attempt" -gt 1 ] || say "Waiting for another apt to finish ..."
        sleep 2
    done
    return 100
}

# find_python: set $python to a Python that ood can run on.
find_python() {
    for candidate in ${PYTHON:-python3 python3.13 python3.12 python3.11 python3.10}; do
        python=$("$candidate" -c \
            'import sys; print(sys.executable) if sys.version_info >= (3, 10) else exit(1)' \
            2>/dev/null) && return
    done
    if [ -z "${PYTHON:-}" ] && ! have python3 && apt_install python3 python3-venv; then
        python=/usr/bin/python3
        return
    fi
    die "there is no Python 3.10 or newer; run: sudo apt-get install python3 python3-venv"
}

# need_venv: install the venv module if it is missing. Debian packages it separately.
need_venv() {
    "$python" -c 'import ensurepip, venv' 2>/dev/null && return
    venv_package=python3-venv
    [ "$python" = "$(command -v python3)" ] ||
        venv_package=$("$python" -c 'import sys; print("python3.%d-venv" % sys.version_info[1])')
    apt_install "$venv_package" && return
    die "this Python can't create virtual environments; run: sudo apt-get install $venv_package"
}

# find_compiler: check for a C compiler and the headers of $python, and install them if possible.
find_compiler() {
    headers=$("$python" -c 'import sysconfig; print(sysconfig.get_path("include"))')
    { have cc && [ -e "$headers/Python.h" ]; } && return
    apt_install gcc libc6-dev python3-dev && [ -e "$headers/Python.h" ]
}

# install_ood DIRECTORY EXTRAS [LOCK]: install ood from this checkout, with EXTRAS ("[a,b]") and the
# versions in requirements/LOCK, into the virtual environment DIRECTORY, unless that is up to date.
install_ood() {
    venv_stamp=$(
        "$python" --version
        # Not the settings of linters: they change nothing that is installed.
        awk '/^\[/ { keep = /^\[(metadata|options)/ } keep' "$root/setup.cfg"
        cat "$root/pyproject.toml" ${3:+"$root/requirements/$3"}
        echo "$root $2"
    )
    if [ -x "$1/bin/python" ] && [ "$(cat "$1/ood-installed" 2>/dev/null)" = "$venv_stamp" ]; then
        return
    fi
    need_venv
    [ -w "$root" ] || die "can't write to $root; run it in a checkout of your own"
    say "Installing ood$2 into $1 (a minute or two) ..."
    rm -f "$1/ood-installed"
    "$python" -m venv --clear "$1" >>"$log" 2>&1 || failed "python -m venv $1"
    # editable_mode=compat (pip 22.1 or newer): the other modes hide twisted/plugins from Twisted.
    {
        "$1/bin/python" -m pip install -q --disable-pip-version-check 'pip>=22.1' &&
            { [ -z "${3:-}" ] || "$1/bin/python" -m pip install -q --disable-pip-version-check \
                --no-compile --no-deps --require-hashes -r "$root/requirements/$3"; } &&
            "$1/bin/python" -m pip install -q --disable-pip-version-check \
                --config-settings editable_mode=compat --editable "$root$2"
    } >>"$log" 2>&1 || failed "pip install"
    printf '%s\n' "$venv_stamp" >"$1/ood-installed"
}

# system_release: print the system's release as a package's version names it, such as 12~bookworm.
system_release() {
    # shellcheck source=/dev/null
    (. /etc/os-release && echo "${VERSION_ID:-}~${VERSION_CODENAME:-unknown}")
}

# system_of PACKAGE COMMIT: print the release and architecture that PACKAGE is for, such as
# 12~bookworm_amd64, or nothing unless it is ood, built from COMMIT without local changes.
system_of() {
    # shellcheck disable=SC2016 # dpkg-deb's fields
    dpkg-deb --show --showformat '${Package}_${Version}_${Architecture}\n' "$1" 2>/dev/null |
        sed -n "s/^ood_[0-9.]*+g$(printf %.7s "$2")~//p"
}

# failed WHAT: print the end of the log and exit.
failed() {
    tail -n 15 "$log" >&2
    die "$1 failed; its last lines are above"
}

# node_major: print the major version of the system's Node, or 0 if there is none.
node_major() {
    node -p 'process.versions.node.split(".")[0]' 2>/dev/null || echo 0
}
