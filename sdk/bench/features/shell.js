// Runs the commands of the table, and takes their times.
//
// A command runs in its site's folder, with these variables: `N`, the size; `NEW`, an unused name
// for a stream or a file; `STREAM_URL`; and those of the site.

import { spawn } from "node:child_process"
import { once } from "node:events"
import { text } from "node:stream/consumers"
import { startClock } from "../usage.js"

/**
 * @import { Site } from "./sites.js"
 * @typedef {{ time: number, client: number, server: number }} Cost in milliseconds
 */

const LIMIT_MS = 600_000

const FUNCTIONS = `
set -euf -o pipefail
streamkeeper() { "$BINARY" "$@"; }
curl() { command curl -q --fail --no-progress-meter "$@"; }
node_client() { "$NODE" "$CLIENTS/client.js" "$@"; }
python_client() { PYTHONPATH=$SDK/python "$PYTHON" "$CLIENTS/client.py" "$@"; }
rust_client() { "$RUST_CLIENT" "$@"; }
connect() { curl --http1.1 --no-sessionid -H 'Connection: close' --head "$1?n=[1-$N]"; }
s3() {
  curl --aws-sigv4 aws:amz:us-east-1:s3 -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \\
    -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$AWS_ENDPOINT_URL/bench/$1" "\${@:2}"
}
serve() {
  exec 4< <(exec "$BINARY" --listen 127.0.0.1:0 --data-dir "$@")
  server=$!
  read -r line <&4
  [[ $line =~ http://[0-9.:]+ ]]
  export STREAM_URL=$BASH_REMATCH/v1/stream
}
work() {
  exec 4< <(exec "$BINARY" sub work "$1" -- "\${@:2}")
  server=$!
  head -n $N <&4
  stop
}
stop() { kill $server; wait $server; }
`

/**
 * Runs a command. A client reports its own cost, which leaves out its start and its preparations.
 * @param {Site} site
 * @param {string} command
 * @returns {Promise<Cost>}
 */
export async function shell(site, command, name = "setup", stores = site.stores) {
  const STORE_PIDS = stores.map(({ pid }) => pid).join(" ")
  const script = `${FUNCTIONS}\nbegan=$EPOCHREALTIME\n${command}\necho $began $EPOCHREALTIME >&3; times >&3`
  const serverMicros = startClock(stores)
  const child = spawn("bash", ["-c", script], {
    cwd: site.folder,
    env: { PATH: process.env.PATH, HOME: site.folder, ...site.env, NEW: name, STORE_PIDS },
    stdio: ["ignore", "ignore", "pipe", "pipe"],
    detached: true,
    timeout: LIMIT_MS,
  })
  function endGroup() {
    try {
      process.kill(-Number(child.pid), "SIGKILL")
    } catch {
      // Nothing is left of it.
    }
  }
  process.once("exit", endGroup)
  const outputs = child.stdio.slice(2).map((it) => text(/** @type {NodeJS.ReadableStream} */ (it)))
  const [code] = await once(child, "exit")
  const server = serverMicros() / 1000
  endGroup()
  process.off("exit", endGroup)
  const [errors, report] = await Promise.all(outputs)
  if (code !== 0) throw new Error(`\`${command}\` has failed:\n${errors.slice(-2000)}`)
  return JSON.parse(/^\{.*/m.exec(report)?.[0] ?? "null") ?? { ...parseTimes(report), server }
}

/** @param {string} report the two clock readings, and the output of `times` */
function parseTimes(report) {
  const [clock, , children] = report.split("\n")
  const [began, ended] = clock.split(" ").map(Number)
  let client = 0
  for (const [, minutes, seconds] of children.matchAll(/(\d+)m([\d.]+)s/g))
    client += 60_000 * Number(minutes) + 1000 * Number(seconds)
  return { time: 1000 * (ended - began), client }
}
