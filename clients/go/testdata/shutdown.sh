#!/bin/sh
# Plays a case of shutdowns.json: prints $1, and after SIGTERM prints $2 and exits with $3.
# The tests of all four languages use these files. They are here because a Go module cannot read outside its folder.
exec 2>/dev/null # a shell may report its child as "Terminated"
trap 'printf "%s\n" "$2"; exit "$3"' TERM
(printf 'ready\n%s\n' "$1"; exec sleep 300) &
wait
