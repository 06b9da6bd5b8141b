// The servers and the data on which the rows of a group run.

import { randomUUID } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { Program, freePort, newCertificate, newFolder } from "../../js/test/kit/index.mjs"
import { minioBinary } from "../../suite/kit/install.js"
import { NGINX_FILES } from "../../suite/kit/proxies.js"
import { isOk, startCluster, startRedis, startServer } from "../../suite/kit/servers.js"
import { newIssuer, startDistance } from "../deployment.js"
import { message } from "./message.js"
import { shell } from "./shell.js"

/**
 * @typedef {object} Site
 * @property {string} folder
 * @property {Record<string, string>} env
 * @property {Program[]} stores the processes whose time counts as the server's
 * @property {Program[]} [peerStores] the same for the peer, if they differ
 * @property {(user: string) => string} [login]
 * @typedef {(site: Site) => Promise<unknown>} Start
 */

/** @param {Program} server */
const baseOf = (server) => `${server.url}/v1/stream`

/**
 * @param {Site} site
 * @param {string} name
 * @param {(n: number) => unknown} messageOf
 */
function writeLines(site, name, messageOf) {
  const line = (/** @type {unknown} */ _, /** @type {number} */ n) => JSON.stringify(messageOf(n))
  const lines = Array.from({ length: Number(site.env.N) }, line)
  writeFileSync(join(site.folder, name), `${lines.join("\n")}\n`)
}

/** @type {(site: Site, flags?: string[]) => Promise<Program>} */
export async function empty(site, flags = []) {
  const admin = `127.0.0.1:${await freePort()}`
  const own = ["--data-dir", join(site.folder, "data"), "--retention-interval", "1h"]
  own.push("--admin-listen", admin, "--admin-actions")
  const server = await startServer([...own, ...flags], undefined, site.env.BINARY)
  site.stores.push(server)
  site.env.STREAM_URL = baseOf(server)
  site.env.STREAM_ADMIN_URL = `http://${admin}`
  return server
}

/** @param {Site} site */
export async function log(site) {
  await empty(site)
  writeLines(site, "lines", message)
  const headers = { operation: "upsert" }
  writeLines(site, "changes", (n) => ({ type: "row", key: `${n % 1000}`, value: { n }, headers }))
  await shell(site, "streamkeeper append log --json <lines; streamkeeper close log")
  await shell(site, "streamkeeper append table --json <changes")
}

/** The first erasure compacts the journal. */
export async function erased(/** @type {Site} */ site) {
  await empty(site)
  writeLines(site, "lines", message)
  await shell(site, "streamkeeper append log --json <lines; streamkeeper erase log message:0")
}

/** @param {Site} site */
export async function directory(site) {
  writeLines(site, "lines", message)
  await shell(site, "serve data; streamkeeper append log --json <lines; stop")
  await shell(site, "streamkeeper backup data file://$PWD/backup")
  await shell(site, "streamkeeper log export data >export; base64 lines >encoded")
}

/** @param {Site} site */
export async function minio(site) {
  const port = await freePort()
  const secret = randomUUID()
  const env = {
    MINIO_ROOT_USER: "bench",
    MINIO_ROOT_PASSWORD: secret,
    MINIO_BROWSER: "off",
    MINIO_UPDATE: "off",
    HOME: site.folder,
  }
  const url = `http://127.0.0.1:${port}`
  const command = [minioBinary(), "server", "--address", `127.0.0.1:${port}`, newFolder()]
  const isReady = () => isOk(`${url}/minio/health/cluster`)
  site.stores.push(await new Program(command, { port, env, isReady }).start())
  site.env.AWS_ENDPOINT_URL = url
  site.env.AWS_ACCESS_KEY_ID = "bench"
  site.env.AWS_SECRET_ACCESS_KEY = secret
  writeLines(site, "lines", message)
  await shell(site, "serve data; streamkeeper append log --json <lines; stop")
  await shell(site, "s3 '' -X PUT; s3 lines -T lines; streamkeeper backup data s3://bench/backup")
}

const CREATE_STREAMS = "node_client create s; N=10 node_client create few"

/** @param {Site} site */
export async function many(site) {
  await empty(site)
  await shell(site, `${CREATE_STREAMS}; streamkeeper backup data file://$PWD/backup`)
  await shell(site, "mkdir files; cd files; seq $N | xargs touch")
}

/** The subscription `jobs` has work in all its streams, and no worker. */
export async function backlog(/** @type {Site} */ site) {
  await empty(site)
  await shell(site, "NEW=jobs node_client inboxes ours $N")
}

/** @type {Start} */
export const webhooks = (site) => empty(site, ["--webhook-allow-localhost"])

/** @param {Site} site */
export async function distant(site) {
  site.env.FAR = baseOf(await startDistance(await empty(site), 20))
  await shell(site, CREATE_STREAMS)
}

/** @param {Site} site */
export async function login(site) {
  const issuer = newIssuer()
  site.login = issuer.login
  await empty(site, issuer.flags)
  site.peerStores = [await startServer([], undefined, site.env.BINARY)]
  site.env.OPEN = baseOf(site.peerStores[0])
  await shell(site, `curl -X PUT $STREAM_URL/user/a -d a --oauth2-bearer ${issuer.login("user")}`)
  await shell(site, "curl -X PUT $OPEN/user/a -d a")
}

/** @param {Site} site */
export async function tls(site) {
  const { cert, key } = newCertificate()
  writeLines(site, "lines", message)
  await shell(site, "serve data; streamkeeper append log --json <lines; stop")
  await empty(site, ["--tls-cert", cert, "--tls-key", key, "--page-size", "1GiB"])
  site.env.STREAM_URL = site.env.STREAM_URL.replace("http:", "https:")
  site.env.CURL_CA_BUNDLE = cert
  const port = await freePort()
  const configuration = `daemon off; master_process off; pid pid; events {}
    http {
      ${NGINX_FILES}
      ssl_protocols TLSv1.3; ssl_certificate ${cert}; ssl_certificate_key ${key};
      server { listen 127.0.0.1:${port} ssl http2; root .; }
    }`
  writeFileSync(join(site.folder, "nginx.conf"), configuration)
  const command = "nginx -p . -e stderr -c nginx.conf".split(" ")
  site.peerStores = [await new Program(command, { port, cwd: site.folder }).start()]
  site.env.NGINX = `https://127.0.0.1:${port}`
}

/** Three nodes on three NATS servers, and a single server as their peer. */
export async function cluster(/** @type {Site} */ site) {
  const { nodes, nats } = await startCluster(3, undefined, site.env.BINARY)
  site.stores.push(...nodes, ...nats)
  site.env.STREAM_URL = baseOf(nodes[0])
  site.peerStores = [await startServer([], undefined, site.env.BINARY)]
  site.env.SINGLE = baseOf(site.peerStores[0])
  writeLines(site, "lines", message)
}

/** @param {Site} site */
export async function clusterOfStreams(site) {
  await cluster(site)
  await shell(site, `${CREATE_STREAMS}; STREAM_URL=$SINGLE; ${CREATE_STREAMS}`)
}

/** @param {Site} site */
export async function redis(site) {
  await empty(site)
  site.peerStores = [await startRedis()]
  site.env.REDIS_PORT = `${site.peerStores[0].port}`
  await shell(site, "node_client redis_configure")
}

/** Each new consumer group reads the same streams again. */
export async function redisWithJobs(/** @type {Site} */ site) {
  await redis(site)
  await shell(site, "node_client redis_fill")
}
