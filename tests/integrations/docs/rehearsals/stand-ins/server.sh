# shellcheck shell=bash
# The machine's one server process, for both stand-ins.
set -euo pipefail
mountpoint -q /clone || { echo "this stand-in runs only in a rehearsal"; exit 2; }

is_running() { [ -e /run/server.pid ] && [ -e "/proc/$(cat /run/server.pid)" ]; }

# Starts the server, unless it runs, and waits until it listens. Prints its log if it fails.
start_server() { # COMMAND...
    if is_running; then return; fi
    : >/run/server.log
    "$@" >>/run/server.log 2>&1 &
    echo $! >/run/server.pid
    until grep -q 'streamkeeper listening on' /run/server.log; do
        is_running || { cat /run/server.log; exit 1; }
        sleep 0.1
    done
}

stop_server() {
    if is_running; then kill "$(cat /run/server.pid)"; fi
    while is_running; do sleep 0.1; done
    rm -f /run/server.pid
}
