# shellcheck shell=bash
# The events on each machine: scenes.sh LAYOUT SCENE. Only `run` may start it, because it changes the whole machine.
set -Eeuo pipefail
[ $$ = 1 ] && mountpoint -q /clone || { echo "start this with ./run"; exit 2; }
trap 'echo "FAILED in ${FUNCNAME[*]}: $BASH_COMMAND"; tail -n 20 /run/server.log' ERR
# Defines the procedures, and the paths $etc, $disk and $data.
# shellcheck source=package.sh
. "$(dirname "$0")/$1.sh"
bucket=s3://my-bucket/streams

# Prints the first fenced block of a page that contains a text.
block() { # PAGE TEXT
    awk -v RS='```[a-z]*\n' -v text="$2" 'NR % 2 == 0 && index($0, text) { print; found = 1; exit } END { exit !found }' \
        "/clone/docs/operations/$1.md"
}

# Prints the first code within a sentence that begins with a text.
inline() { grep -om 1 "\`$2[^\`]*" "/clone/docs/operations/$1.md" | cut -c 2-; }

# Runs commands like a terminal, which continues after a failure.
enter() { [ -n "$1" ] && echo "$1" && bash -c "$1"; }

# Runs a block, in which a reader may have replaced something.
follow() { # PAGE TEXT [SED_SCRIPT]
    enter "$(block "$1" "$2" | sed "${3:-}")"
}

eventually() {
    local deadline=$((SECONDS + 120))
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

# Runs the command that a failed start has named.
correct_the_owner() {
    fails_with 'As root, run' start
    # shellcheck disable=SC2016 # The backticks are text.
    enter "$(sed -n 's/.*As root, run `\([^`]*\)`.*/\1/p' /run/said | to_host_paths)"
    start
}

full_disk() {
    has_status 201 logs/a -X PUT
    has_status 201 large -X PUT
    head -c 1M /dev/zero >/tmp/message
    for _ in {1..100}; do has_status 204 logs/a --data-binary @/tmp/message || break; done
    eventually has_status 507 logs/a --data-binary @/tmp/message
    local ours='s|100MiB:logs/|2MiB:users/logs/|'
    operate "$(inline operations 'streamkeeper du')" | grep users/
    operate "$(inline operations 'streamkeeper retention preview' | sed "$ours")" | grep users/logs/a
    enter "$(inline operations 'streamkeeper delete' | sed "s|NAME|users/large $client_options|")"
    sed -i "1i $(inline operations 'retention-rule = ' | sed "$ours")" streamkeeper.toml
    apply_rule
    has_rule() { operate "$(inline operations 'streamkeeper retention rules')" | grep users/logs/; }
    eventually has_rule
    for _ in {1..5}; do eventually has_status 204 logs/a --data-binary @/tmp/message; done
    has_status 204 logs/a -X DELETE
    expect_orders 'one;'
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

wrong_owners() {
    local path
    for path in "$data" "$data/journal" "$etc/keys.json"; do
        stop
        chown -R 0:0 "$path"
        correct_the_owner
        expect_orders 'one;'
    done
}

first_machine() {
    install_version old
    mkdir -p "$disk"
    mountpoint -q "$disk" || mount -t tmpfs none "$disk"
    mount -o remount,size=48m "$disk"
    cd "$etc"
    follow production 'key create' "s|/etc/streamkeeper|$etc|"
    echo 'retention-interval = "1s"' >>streamkeeper.toml
    set_up
    has_status 201 orders -X PUT -d 'one;'
    has_status 201 visits -X PUT

    upgrade
    cmp "/proc/$(cat /run/server.pid)/exe" /downloads/new/streamkeeper
    expect_orders 'one;'
    damage
    wrong_owners
    full_disk
    mount -o remount,size=256m "$disk"

    back_up
    cp -a "$etc" /backups/settings
    has_status 204 orders -d 'mistake;'
    set_data_aside
    restore /backups/monday
    expect_orders 'one;'

    stop
    printf '%s\n' AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_ACCESS_KEY_ID=dummy AWS_SECRET_ACCESS_KEY=dummy >streamkeeper.env
    echo "archive = \"$bucket\"" >>streamkeeper.toml
    use_credentials
    start
    eventually grep phase=Following /run/server.log
    has_status 204 orders -d 'two;'
    stop
    cp -a "$etc" /backups/settings-with-archive
}

replace_machine() { # SETTINGS
    install_version new
    cp -a "$1/." "$etc"
    cd "$etc"
    share_keys
}

replacement_from_a_directory() {
    replace_machine /backups/settings
    fails_with 'no readable backup' restore /backups/missing
    expect_no_server
    restore /backups/monday
    expect_orders 'one;'
}

replacement_from_object_storage() {
    replace_machine /backups/settings-with-archive
    use_credentials
    fails_with 'there is no archive' restore "$bucket-mistyped"
    expect_no_server
    echo 'archive-take-over = true' >>streamkeeper.toml
    restore $bucket
    eventually grep phase=Following /run/server.log
    sed -i '/^archive-take-over/d' streamkeeper.toml
    stop
    start
    expect_orders 'one;two;'
}

echo "=== $1: $2"
"$2"
