# shellcheck shell=bash disable=SC2154 # The layout defines the variables and the procedures.
# The steps that the rehearsals share with the real machine in ../../machine.
manual=/clone/docs/operations

# Prints the first fenced block of a page that contains a text.
block() { # PAGE TEXT
    awk -v RS='```[a-z]*\n' -v text="$2" 'NR % 2 == 0 && index($0, text) { print; found = 1; exit } END { exit !found }' \
        "$manual/$1.md"
}

# Prints the first code within a sentence that begins with a text.
inline() { grep -om 1 "\`$2[^\`]*" "$manual/$1.md" | cut -c 2-; }

# Runs commands like a terminal, which continues after a failure.
enter() { [ -n "$1" ] && echo "$1" && bash -c "$1"; }

# Runs a block, in which a reader may have replaced something.
follow() { # PAGE TEXT [SED_SCRIPT]
    enter "$(block "$1" "$2" | sed "${3:-}")"
}

eventually() {
    local deadline=$((SECONDS + 300))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || return 1
        sleep 0.2
    done
}

fails_with() { # TEXT COMMAND...
    if "${@:2}" >/run/said 2>&1; then return 1; fi
    grep -- "$1" /run/said || { cat /run/said; false; }
}

request() { # STREAM CURL_OPTION...
    curl -sk -m 60 -H "Authorization: Bearer ${key-$(cat "$etc/app.key")}" -H 'Content-Type: text/plain' \
        "$url/v1/stream/users/$1" "${@:2}" || true
}
has_status() { [ "$(request "${@:2}" -o /dev/null -w '%{http_code}')" = "$1" ]; }
expect_no_server() { has_status 000 orders; }

# The end of every procedure: the server has its data, accepts appends, and requires a key.
expect_orders() { # CONTENT
    [ "$(request orders)" = "$1" ]
    eventually has_status 204 visits -d x
    key='' has_status 401 orders
}

damage() {
    has_status 201 notes -X PUT -d 'intact;'
    has_status 204 notes -d precious
    has_status 204 visits -d x
    stop
    grep -rl precious "$data" | xargs sed -i s/precious/previous/
    repair
    has_status 500 notes
    repair 's/--repair/& --truncate-damaged/'
    [ "$(request notes)" = 'intact;' ]
    expect_orders 'one;'
}
