# shellcheck shell=bash
# The events on each machine: scenes.sh LAYOUT SCENE. Only `run` may start it, because it changes the whole machine.
set -Eeuo pipefail
[ $$ = 1 ] && mountpoint -q /clone || { echo "start this with ./run"; exit 2; }
trap 'echo "FAILED in ${FUNCNAME[*]}: $BASH_COMMAND"; tail -n 20 /run/server.log' ERR
# Defines the procedures, and the paths $etc, $disk and $data.
# shellcheck source=package.sh
. "$(dirname "$0")/$1.sh"
# shellcheck source=steps.sh
. "$(dirname "$0")/steps.sh"
bucket=s3://my-bucket/streams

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
    create_keys
    echo 'retention-interval = "1s"' >>streamkeeper.toml
    set_up
    has_status 201 orders -X PUT -d 'one;'
    has_status 201 visits -X PUT

    upgrade
    cmp "/proc/$(cat /run/server.pid)/exe" /downloads/new/streamkeeper
    expect_orders 'one;'
    damage
    wrong_owners
    fails_with 'Make it writable' streamkeeper --data-dir /clone/streams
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
