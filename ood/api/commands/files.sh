#!/bin/sh
# Works on an app's files for the API. It runs as the app, in its sandbox and directory.
#
#     files.sh ACTION PATH [ARGUMENT...]
#
# A PATH is relative, or begins with ~ for the data directory. files.py knows these exit statuses.
set -eu
PATH=/usr/bin:/bin
export LC_ALL=C.UTF-8
MISSING=3 EXISTS=4 CHANGED=5

fail() {
    printf '%s\n' "$2" >&2
    exit "$1"
}

# locate PATH: set $path, which no program takes for an option.
locate() {
    case $1 in
        \~ | \~/*) path=$HOME${1#\~} ;;
        *) path=./$1 ;;
    esac
}

exists() {
    [ -e "$1" ] || [ -L "$1" ]
}

need_file() {
    [ -e "$path" ] || fail $MISSING "there is no such file, or the app can't reach it"
    [ -f "$path" ] || fail 1 "it isn't a regular file"
}

# list PATTERN FIRST COUNT: print some entries, directories first. Only those are examined, which
# keeps large directories quick.
list() {
    [ -d "$path" ] || fail $MISSING "there is no such directory, or the app can't reach it"
    cd -P "$path"
    true <.
    # shellcheck disable=SC2016 # the inner shell expands it
    find . -mindepth 1 -maxdepth 1 -iname "$1" \
        \( \( -type d -o -type l -xtype d \) -printf 'd%p\0' -o -printf 'f%p\0' \) |
        LC_ALL=C sort -zf | tail -zn "+$2" | head -zn "$3" | cut -zb 2- |
        xargs -0r sh -c 'find -L "$@" -maxdepth 0 \( -xtype l -printf l -o -printf - \) \
            \( -writable -printf w -o -printf - \) -printf "%y %s %Ts %f\0" || :' sh
}

# read_file [MOST]: print a line with the file's size, then as many bytes, but at most MOST.
read_file() {
    need_file
    exec <"$path"
    size=$(stat -Lc %s /dev/stdin)
    echo "$size"
    [ "$size" -le "${1:-$size}" ] || size=$1
    head -c "$size"
}

# receive SIZE: copy standard input to a new file, $new, beside $path.
receive() {
    directory=${path%/*}/
    [ -d "$directory" ] || fail $MISSING "there is no such directory, or the app can't reach it"
    [ "$1" -le $(($(stat -fc '%a * %S' "$directory"))) ] || fail 1 "there isn't enough disk space"
    new=$(mktemp -p "$directory" --suffix=.tmp .ood-XXXXXXXX)
    trap 'rm -f "$new"' EXIT
    trap 'exit 1' HUP INT TERM
    echo ready
    head -c $(($1 + 1)) >"$new"
    [ "$(stat -c %s "$new")" -eq "$1" ] || fail 1 "the upload doesn't have the announced size"
    if [ -e "$path" ]; then chmod --reference="$path" "$new"; else chmod '=rw' "$new"; fi
    sync "$new"
}

# move FROM: rename it to $path, unless that exists.
move() {
    exists "$path" || mv -nT "$1" "$path" || exists "$path"
    ! exists "$1" || fail $EXISTS "that name is already in use"
}

create() {
    ! exists "$path" || fail $EXISTS "that name is already in use"
    receive "$1"
    move "$new"
}

# replace SIZE [SHA256]: replace the file that $path leads to, if it still has that content.
replace() {
    need_file
    [ -w "$path" ] || fail 1 "the file is read-only"
    path=$(readlink -e "$path" && echo .)
    path=${path%??}
    receive "$1"
    if [ $# -gt 1 ]; then
        exec 3<"$path"
        flock -w 5 3 || fail 1 "another program has locked the file"
        [ "$(sha256sum <"$path")" = "$2  -" ] || fail $CHANGED "the file has changed since it was opened"
    fi
    mv -fT "$new" "$path"
}

rename() {
    exists "$path" || fail $MISSING "there is no such file, or the app can't reach it"
    old=$path
    locate "$1"
    [ -d "${path%/*}/" ] || fail $MISSING "there is no such directory, or the app can't reach it"
    move "$old"
}

delete() {
    exists "$path" || fail $MISSING "there is no such file, or the app can't reach it"
    [ -z "$(find "$path" ! -uid "$(id -u)" -print -quit)" ] || fail 1 "it is, or contains, a read-only file"
    rm -rf --one-file-system "$path"
}

make_directory() {
    ! exists "$path" || fail $EXISTS "that name is already in use"
    mkdir "$path"
}

action=$1
locate "$2"
shift 2
"$action" "$@"
