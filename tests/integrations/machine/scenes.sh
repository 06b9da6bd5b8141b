# shellcheck shell=bash disable=SC2034 # The shared steps use the variables.
# What an operator does on a real machine, and what clients must see afterwards: scenes.sh SCENE. It runs in the guest.
set -Eeuo pipefail
mountpoint -q /files || { echo "start this with ./run"; exit 2; }
trap 'echo "FAILED in ${FUNCNAME[*]}: $BASH_COMMAND"; journalctl -n 30 -u "streamkeeper.*"' ERR
# shellcheck source=../docs/rehearsals/package.sh
. /clone/tests/integrations/docs/rehearsals/package.sh
# shellcheck source=../docs/rehearsals/steps.sh
. /clone/tests/integrations/docs/rehearsals/steps.sh

backup_disk=/dev/vdb
data_disk=/dev/vdc
# The guest has this address only after `receive_address`, as if it came from a late DHCP server.
address=10.0.2.15

has_logged() { # PRIORITY TEXT
    [[ $(journalctl -b -u streamkeeper -p "$1") == *"$2"* ]]
}

expect_state() { # active|inactive UNIT
    [ "$(systemctl show --value -p ActiveState "streamkeeper.$2")" = "$1" ]
}

# The end of every procedure: the server works, behind its socket.
expect_service() {
    expect_orders 'one;'
    expect_state active socket
}

receive_address() {
    ip address replace $address/32 dev lo
    url=https://streams.example
}

create_streams() {
    has_status 201 orders -X PUT -d 'one;'
    has_status 201 visits -X PUT
}

# Follows the page about upgrades, in either direction.
change_version() { # old|new
    rm -rf /backups/before-upgrade
    (cd "/downloads/$1" && follow upgrading dpkg)
    # The link would end with "(deleted)" if the previous binary still ran.
    [ "$(readlink "/proc/$(systemctl show --value -p MainPID streamkeeper)/exe")" = /usr/bin/streamkeeper ]
    [ "$(streamkeeper --version)" = "$(cat "/downloads/$1/version")" ]
}

# The part `package`.
default_settings() {
    dpkg --install /downloads/new/*.deb
    systemctl enable --now streamkeeper
    streamkeeper create users/orders --data one
    streamkeeper append users/orders two
    streamkeeper doctor $data
}

expect_orders_at_port_80() {
    url=http://127.0.0.1
    [ "$(request orders)" = $'one\ntwo' ]
    key='' has_status 401 orders
}

# Without the socket unit, the server opens the port itself. It can read keys that root has created in its folder.
privileged_port() {
    streamkeeper key create --keys $disk/keys.json --grant read:users/ >$etc/app.key
    printf 'keys = "%s"\nlisten = "127.0.0.1:80"\n' $disk/keys.json >$etc/streamkeeper.toml
    systemctl restart streamkeeper
    expect_state inactive socket
    expect_orders_at_port_80
    stop
    [ "$(systemctl show --value -p Result streamkeeper)" = success ]
}

restart_behind_socket() {
    follow production 'systemctl enable --now' 's|127.0.0.1:4437|127.0.0.1:80|; /doctor/d'
    systemctl restart streamkeeper &
    for _ in {1..1000}; do : </dev/tcp/127.0.0.1/80; done
    wait $!
    expect_orders_at_port_80
}

# Installing the package again leaves the server running. Removing it stops the server, and disables both units.
removal() {
    dpkg --install /downloads/new/*.deb
    expect_state active service
    dpkg --remove streamkeeper
    url=http://127.0.0.1 expect_no_server
    expect_state inactive socket
    [ -z "$(find /etc/systemd/system -name 'streamkeeper.*' -type l)" ]
    [ ! -e /usr/bin/streamkeeper ]
}

# The part `guide`, first boot.
installation() {
    dpkg --install /downloads/new/*.deb
    expect_state inactive service
    follow production mkfs "s|/dev/DISK|$data_disk|"
    cd $etc
    follow production 'key create'
    echo 'admin-actions = true' >>streamkeeper.toml
    set_up
    create_streams
    expect_service
    [ "$(findmnt --noheadings --output SOURCE --target $data)" = $data_disk ]
}

certificate_from_certbot() {
    local live=/etc/letsencrypt/live/streams.example
    install -d -m 700 /etc/letsencrypt/{live,renewal-hooks/deploy} $live
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=streams.example \
        -addext subjectAltName=DNS:streams.example -addext basicConstraints=CA:FALSE \
        -keyout $live/privkey.pem -out $live/fullchain.pem 2>/dev/null
    follow production renewal-hooks
    block production 'tls-cert = ' >>$etc/streamkeeper.toml
    echo "$address streams.example" >>/etc/hosts
    receive_address
    listen_at $address:443
    follow production users/check "s|^streamkeeper .*|& --ca $etc/cert.pem|" | grep -x hello
    expect_service
}

revoked_key() {
    receive_address
    cd $etc
    local secret id
    secret=$(streamkeeper key create --keys keys.json --name temporary --grant read:users/)
    id=$(streamkeeper key list --keys keys.json | awk '/temporary/ { print $1 }')
    key=$secret eventually has_status 200 orders
    curl -s -X DELETE -H "Authorization: Bearer $(cat operator.key)" "http://127.0.0.1:4438/v1/admin/keys/$id" |
        grep 'key_file_unusable' | grep 'streamkeeper key'
    enter "$(inline production 'streamkeeper key revoke' | sed "s/ID/$id/")"
    key=$secret eventually has_status 401 orders
    expect_service
}

mistakes() {
    receive_address
    cd $etc
    echo 'max-request-rat = 5' >>streamkeeper.toml
    shows_refusal() { [[ $(follow operations journalctl) == *'cannot reload'*max-request-rat* ]]; }
    eventually shows_refusal
    has_logged err max-request-rat

    sed -i 's|^max-request-rat .*|data-dir = "/srv/large"|' streamkeeper.toml
    echo STREAMKEEPER_DATA_DIR=/srv/other >streamkeeper.env
    if systemctl restart streamkeeper; then return 1; fi
    eventually has_logged err 'mount a data disk there'
    has_logged warning '"/srv/large", but has no effect'
    # The guest restarts too slowly to reach systemd's default start limit, so check that the limit is disabled.
    [ "$(systemctl show --value -p StartLimitIntervalUSec streamkeeper)" = 0 ]
    rm streamkeeper.env
    eventually expect_state active service
    expect_service
    has_logged info 'opened the log'
    if has_logged warning 'opened the log'; then return 1; fi
}

# The second boot.
absent_disk() {
    # The journal may lack the failure, because a slow guest gives up on the disk before journald runs.
    has_given_up() { [ -z "$(systemctl show --value -p Job streamkeeper)" ] && expect_state inactive service; }
    eventually has_given_up
    receive_address
    has_status 000 orders -X PUT -m 10
    fails_with dependency start
    [ ! -e $data ]
}

# The third boot.
returned_disk() {
    eventually expect_state active service
    receive_address
    expect_service
}

emergencies() {
    receive_address
    mount $backup_disk /backups
    cd $etc
    back_up
    damage
    expect_service
    has_status 204 orders -d 'mistake;'
    restore /backups/monday
    expect_service
}

incomplete_backup() {
    receive_address
    rm /backups/monday/HISTORY
    fails_with 'HISTORY: the file is missing' restore /backups/monday
    fails_with repaired: follow operations salvaged
    restore /backups/salvaged
    expect_service
}

purge() {
    receive_address
    dpkg --install --force-confold /downloads/new/*.deb
    dpkg --purge streamkeeper
    expect_no_server
    [ -z "$(find /etc/systemd/system -name 'streamkeeper.*' -type l)" ]
    [ -e $data/FORMAT ]
    [ -e $etc/keys.json ]
}

# The part `upgrade`.
older_installation() {
    local manual=/downloads/old/docs/operations
    mount $backup_disk /backups
    dpkg --install /downloads/old/*.deb
    cd $etc
    follow production 'key create'
    share_keys() { follow production groupadd; }
    set_up
    create_streams
    expect_service
    [ -L /var/lib/streamkeeper ]
}

# Tries to connect several times a second, and writes the results to /run/connections.
keep_connecting() {
    until [ -e /run/enough ]; do
        if : 2>/dev/null </dev/tcp/127.0.0.1/4437; then echo accepted; else echo refused; fi
        sleep 0.3
    done >/run/connections
}

change_version_under_clients() { # old|new
    rm -f /run/enough
    cat /etc/systemd/system/streamkeeper.*.d/*.conf $etc/* >/run/settings
    keep_connecting &
    change_version "$1"
    touch /run/enough
    wait $!
    sort /run/connections | uniq --count
    [ "$(sort --unique /run/connections)" = accepted ]
    cat /etc/systemd/system/streamkeeper.*.d/*.conf $etc/* | cmp - /run/settings
    expect_service
}

# Prints the protections that the installed service lacks.
exposures() {
    LC_ALL=C systemd-analyze security --offline=true /usr/lib/systemd/system/streamkeeper.service | awk '$1 == "-" { print $2 }'
}

newer_package() {
    local before
    before=$(exposures)
    # The manual passes through the package of 0.2.0, which takes these steps for a service of 0.1.8.
    SYSTEMD_NSS_DYNAMIC_BYPASS=1 groupadd --system --force streamkeeper
    SYSTEMD_NSS_DYNAMIC_BYPASS=1 useradd --system --gid streamkeeper --home-dir /var/lib/streamkeeper streamkeeper
    systemctl --no-reload enable streamkeeper.socket
    change_version_under_clients new
    [ -n "$before" ]
    [ "$(exposures)" = "$before" ]
    [ ! -L /var/lib/streamkeeper ]
    [ "$(stat -c %u $data/FORMAT)" = "$(awk -F: '$1 == "streamkeeper" { print $3 }' /etc/passwd)" ]
    systemctl stop streamkeeper.socket streamkeeper.service
    start
    expect_state active socket
}

way_back() {
    dpkg --install --force-confold /downloads/old/*.deb
    systemctl daemon-reload
    # The older version refuses the directory, so it needs the backup from before the upgrade.
    restore /backups/before-upgrade
    expect_service
}

# Users of the older package may have mounted their data disk here.
disk_below_private() {
    local private=/var/lib/private/streamkeeper
    systemctl stop streamkeeper.socket streamkeeper.service
    mkfs.ext4 -q -d $private $data_disk
    rm -r "${private:?}"/*
    mount $data_disk $private
    start
    change_version new
    expect_service
    [ "$(findmnt --noheadings --output SOURCE --target $data/)" = $data_disk ]
}

echo "=== $1"
"$1"
