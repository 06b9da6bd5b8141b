// The features, and their peers. Each is a command of bash; `shell.js` lists what it can use.

import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as sites from "./sites.js"

/**
 * @import { Site, Start } from "./sites.js"
 * @typedef {object} Row
 * @property {string} name
 * @property {string} run
 * @property {[name: string, command: string]} peer
 * @property {string | ((site: Site) => void)} [before] prepares each run, outside the clocks
 * @typedef {{ name: string, size: number, unit: string, start: Start, rows: Row[] }} Group
 */

/** @type {(name: string, run: string, peer: Row["peer"], before?: Row["before"]) => Row} */
const row = (name, run, peer, before) => ({ name, run, peer, before })

/**
 * A row for each package. The names are those of the functions in `client.js` and `client.py`.
 * @type {(name: string, ours: string, peer: Row["peer"], before?: string) => Row[]}
 */
const inBothPackages = (name, ours, [peerName, peer], before) =>
  Object.entries({ "Node.js": "node_client", Python: "python_client" }).map(([language, client]) =>
    row(`${name}, ${language}`, `${client} ${ours}`, [peerName, `${client} ${peer}`], before),
  )

/** @type {(name: string, run: string, before?: string) => Row} */
const againstOneServer = (name, run, before = ":") =>
  row(
    name,
    run,
    ["one server", `STREAM_URL=$SINGLE; ${run}`],
    `${before}; STREAM_URL=$SINGLE; ${before}`,
  )

/**
 * Writes a file of requests for curl, with one token or a new one for each.
 * @param {boolean} areNew
 * @returns {(site: Site) => void}
 */
const requestsWithTokens = (areNew) => (site) => {
  const first = site.login?.("user")
  const request = () =>
    `url ${site.env.STREAM_URL}/user/a\nfail\noauth2-bearer ${areNew ? site.login?.("user") : first}\n`
  const requests = Array.from({ length: Number(site.env.N) }, request)
  writeFileSync(join(site.folder, "requests"), requests.join("next\n"))
}

/**
 * A subscription skips existing data, so each run needs new streams. Only `work` reports a cost.
 * @param {Row} it
 */
const withNewJobs = (it) => ({ ...it, run: `node_client subscribe; ${it.run}` })

/**
 * Rows for workers with `single`, beside Redis with the same order for each key.
 * @param {string} name
 * @param {string} inboxes the number of streams with five messages that each run begins with
 * @param {string} run a function of the clients
 */
const onInboxes = (name, inboxes, run, argument = "") =>
  inBothPackages(name, `${run} ours ${argument}`, ["inboxes", `${run} redis ${argument}`]).map(
    (it) =>
      row(it.name, `node_client inboxes ours ${inboxes}; ${it.run}`, [
        it.peer[0],
        `node_client inboxes redis ${inboxes}; ${it.peer[1]}`,
      ]),
  )

/** @type {Record<string, Row["peer"]>} */
const PEERS = {
  page: ["curl", "curl $STREAM_URL/log?page-size=all"],
  oneAppend: ["one append", "streamkeeper append $NEW --json 1"],
  copy: ["cp -r, sync", "cp -r data $NEW; find $NEW -exec sync {} +"],
  parallel: ["curl, 32 at once", "curl -Z --parallel-max 32 $FAR/s/[1-$N]"],
  withoutLogin: ["no login", "curl $OPEN/user/a?n=[1-$N]"],
  health: ["/healthz", "curl ${STREAM_URL%/v1/stream}/healthz"],
}

const COPY_OF_LOG = "streamkeeper append $NEW --json <lines"
const COPY_OF_TABLE = "streamkeeper append $NEW --json <changes"

/** @type {Group[]} */
// prettier-ignore
export const GROUPS = [
  { name: "log", size: 500_000, unit: "messages", start: sites.log, rows: [
    row("append --json", COPY_OF_LOG, ["jq", "jq -c . lines"]),
    row("append --input", "streamkeeper append $NEW --input lines", ["standard input", "streamkeeper append $NEW <lines"], "streamkeeper create $NEW"),
    row("append --producer", `${COPY_OF_LOG} --producer job`, ["no producer", COPY_OF_LOG]),
    row("read", "streamkeeper read log", PEERS.page),
    row("read", "streamkeeper read log", ["curl, jq", `${PEERS.page[1]} | jq -c '.[]'`]),
    row("read --where", "streamkeeper read log --where level=error", ["grep", `grep -F '"level":"error"' lines | cat`]),
    row("GET with gzip", "curl --compressed $STREAM_URL/$NEW", ["no gzip", "curl $STREAM_URL/$NEW"], COPY_OF_LOG),
    row("first fold", "curl $STREAM_URL/$NEW?fold=key", ["unfolded", "curl $STREAM_URL/$NEW"], COPY_OF_TABLE),
    row("next fold", "curl $STREAM_URL/table?fold=key", ["unfolded", "curl $STREAM_URL/table"], "curl $STREAM_URL/table?fold=key"),
    ...inBothPackages("follow", "follow", ["fetch and parse", "fetch"]),
    row("tail", "streamkeeper tail log", ["tail", "tail lines"]),
    row("fork", "streamkeeper fork log $NEW", PEERS.oneAppend),
    row("trim", "streamkeeper trim $NEW --before now-5", PEERS.oneAppend, COPY_OF_LOG),
  ] },
  { name: "erasing", size: 200_000, unit: "messages", start: sites.erased, rows: [
    row("erase a new message", "streamkeeper erase $NEW message:0", PEERS.oneAppend, "streamkeeper append $NEW --json 12345"),
    row("erase a hundredth by number", "streamkeeper erase $NEW $(seq -f message:%.0f 7 100 $((N - 1)))", ["erase --where", "streamkeeper erase $NEW --where level=error"], COPY_OF_LOG),
  ] },
  { name: "directory", size: 1_000_000, unit: "messages", start: sites.directory, rows: [
    row("backup", "streamkeeper backup data file://$PWD/$NEW", PEERS.copy),
    row("restore", "streamkeeper restore file://$PWD/backup $NEW", PEERS.copy),
    row("log check", "streamkeeper log check data", ["cksum", "find data -type f -exec cksum {} +"]),
    row("log export", "streamkeeper log export data", ["base64", "base64 lines"]),
    row("log import", "streamkeeper log import export $NEW", ["base64 -d, sync", "base64 -d encoded >$NEW; sync $NEW"]),
  ] },
  { name: "MinIO", size: 1_000_000, unit: "messages", start: sites.minio, rows: [
    row("backup", "streamkeeper backup data s3://bench/$NEW", ["curl", "s3 $NEW -T lines"]),
    row("restore", "streamkeeper restore s3://bench/backup $NEW", ["curl, sync", "s3 lines -o $NEW; sync $NEW"]),
    row("start, append and stop with --archive", `serve $NEW --archive s3://bench/$NEW; ${COPY_OF_LOG}; stop`, ["no archive", `serve $NEW; ${COPY_OF_LOG}; stop`]),
  ] },
  { name: "many", size: 100_000, unit: "streams", start: sites.many, rows: [
    row("list", "streamkeeper list", ["ls", "ls files"]),
    row("du", "streamkeeper du", ["du", "du files"]),
    row("list a prefix", "curl $STREAM_URL/?prefix=few/", PEERS.health),
    row("/metrics", "curl $STREAM_ADMIN_URL/metrics", PEERS.health),
    row("observer", "curl $STREAM_ADMIN_URL/observer/", PEERS.health),
    row("start and stop", "serve $NEW; stop", ["no streams", "serve $NEW-empty; stop"], "streamkeeper restore file://$PWD/backup $NEW"),
  ] },
  { name: "bulk", size: 20_000, unit: "streams", start: sites.empty, rows: [
    row("retention", "curl -X POST $STREAM_ADMIN_URL/v1/admin/retention", ["creating them", "node_client create $NEW-peer"], "node_client create $NEW limited"),
    row("delete --prefix", "streamkeeper delete --yes --prefix $NEW/", ["creating them", "node_client create $NEW-peer"], "node_client create $NEW"),
  ] },
  { name: "subscription", size: 1000, unit: "streams", start: sites.webhooks, rows: [
    row("webhooks", "node_client webhooks", ["creating them", "node_client create $NEW"]),
    row("sub work", "work $NEW wc -c", ["xargs", "seq $N | xargs -I N wc -c /dev/null"], "node_client subscribe"),
  ] },
  { name: "backlog", size: 50_000, unit: "streams", start: sites.backlog, rows: [
    row("sub list", "streamkeeper sub list", PEERS.health),
    row("sub show", "streamkeeper sub show jobs", PEERS.health),
    row("sub retry", "streamkeeper sub retry jobs jobs/1", PEERS.oneAppend),
    row("sub skip", "streamkeeper sub skip --force jobs jobs/2", PEERS.oneAppend, "streamkeeper append jobs/2 --json 1"),
    row("/metrics", "curl $STREAM_ADMIN_URL/metrics", PEERS.health),
    row("observer", "curl $STREAM_ADMIN_URL/observer/subscriptions/jobs", PEERS.health),
  ] },
  { name: "20 ms away", size: 100, unit: "streams", start: sites.distant, rows: [
    row("list -l", "streamkeeper list -l s/ --url $FAR", PEERS.parallel),
    row("log export", "streamkeeper log export $FAR --prefix s/", PEERS.parallel),
    row("log import", "streamkeeper log import export $FAR", PEERS.parallel, "node_client create $NEW; streamkeeper log export $STREAM_URL --prefix $NEW/ >export; streamkeeper delete --yes --prefix $NEW/"),
    row("delete NAME...", "streamkeeper delete --url $FAR $(seq -f $NEW/%.0f $N)", PEERS.parallel, "node_client create $NEW"),
  ] },
  { name: "chat", size: 500, unit: "turns", start: sites.empty, rows: [
    ...inBothPackages("cold load", "load", ["fetch and parse", "history 1"], "node_client seed"),
    ...inBothPackages("20 turns", "turns", ["fetch and parse", "history 20"], "node_client seed"),
  ] },
  { name: "JWT", size: 1000, unit: "reads", start: sites.login, rows: [
    row("new tokens", "curl -K requests", PEERS.withoutLogin, requestsWithTokens(true)),
    row("one token", "curl -K requests", PEERS.withoutLogin, requestsWithTokens(false)),
  ] },
  { name: "TLS", size: 600_000, unit: "messages", start: sites.tls, rows: ["http1.1", "http2"].map((version) =>
    row(`GET with ${version}`, `curl --${version} $STREAM_URL/log`, ["nginx", `curl --${version} $NGINX/lines`]),
  ) },
  { name: "TLS", size: 100, unit: "connections", start: sites.tls, rows: [
    row("handshakes", "connect $STREAM_URL/log", ["nginx", "connect $NGINX/lines"]),
  ] },
  { name: "cluster", size: 200_000, unit: "messages", start: sites.cluster, rows: [
    againstOneServer("append --json", "streamkeeper append $NEW-new --json <lines"),
    againstOneServer("read", "streamkeeper read $NEW", COPY_OF_LOG),
  ] },
  { name: "cluster", size: 2000, unit: "streams", start: sites.clusterOfStreams, rows: [
    againstOneServer("list", "streamkeeper list s/"),
    againstOneServer("list -l", "streamkeeper list -l s/"),
    againstOneServer("list a prefix", "curl $STREAM_URL/?prefix=few/"),
    againstOneServer("tail --prefix", "streamkeeper tail --prefix few/"),
    againstOneServer("log export", "streamkeeper log export $STREAM_URL --prefix s/"),
    againstOneServer("delete --prefix", "streamkeeper delete --yes --prefix $NEW/", "node_client create $NEW"),
  ] },
  { name: "Redis", size: 1_000_000, unit: "messages", start: sites.redis, rows:
    inBothPackages("writer", "write", ["XADD in pipelines", "redis_write"]),
  },
  { name: "Redis", size: 4000, unit: "messages", start: sites.redis, rows: [
    ...inBothPackages("one awaited message", "awaited", ["XADD", "redis_awaited"]),
    row("one awaited message, Python with asyncio", "python_client awaited_async", ["XADD", "python_client redis_awaited_async"]),
    row("append with a key, Python", "python_client append_with_key", ["a plain request", "python_client post"]),
    row("one awaited message, Rust", "rust_client ours $STREAM_URL $NEW $N", ["XADD on a bare socket", "rust_client redis 127.0.0.1:$REDIS_PORT $NEW $N"]),
  ] },
  { name: "Redis", size: 1000, unit: "jobs", start: sites.redis, rows:
    inBothPackages("many writers", "jobs", ["XADD", "redis_jobs"]),
  },
  { name: "Redis", size: 5000, unit: "streams", start: sites.redisWithJobs, rows:
    inBothPackages("worker", "work", ["XREADGROUP, XACK", "redis_work"]).map(withNewJobs),
  },
  { name: "Redis", size: 10_000, unit: "streams", start: sites.redis, rows:
    onInboxes("worker's steps", "$N", "steps"),
  },
  { name: "Redis", size: 100, unit: "appends", start: sites.redis, rows: [
    ...onInboxes("worker's delay when idle", "0", "delay"),
    ...onInboxes("worker's delay beside slow steps", "4", "delay"),
    row("worker's delay when idle, Node.js", "node_client inboxes ours 0; node_client delay ours", ["one sync", "node_client sync"]),
  ] },
  { name: "Redis", size: 250, unit: "ms a step", start: sites.redis, rows: [1, 3, 6].flatMap((count) =>
    onInboxes(`workers that sleep, ${count}`, `${8 * count}`, "fleet", `${count}`),
  ) },
]
