// Creating a subscription, credentials, and refusals.

import assert from "node:assert/strict"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { Program, newFolder, patiently } from "../../kit/index.mjs"
import { FOR_EVER, messagesOf, newGate, trial } from "../site.mjs"

async function errorOf(site, options) {
  const [{ code, message }] = await (await site.start(options)).until("error")
  return `${code} ${message}`
}

trial("a refusal ends the worker with its code", async (site) => {
  assert.match(await errorOf(site, { create: undefined }), /^not_found /)
  await site.subscribe()
  const other = { ...site.create, lease: 5000 }
  assert.match(await errorOf(site, { create: other }), /^refused .*subscription_already_exists/)
})

trial("the deletion of the subscription ends an idle worker, and a busy one", async (site) => {
  const busy = await site.start()
  await site.send("PUT", "a", [{ wait: FOR_EVER }])
  await busy.until("begin")
  const idle = await site.start()
  await site.control("DELETE")
  for (const worker of [idle, busy])
    assert.equal((await worker.until("error"))[0].code, "not_found")
  await busy.until("aborted")
})

trial("existing data is skipped only with `from`", async (site) => {
  await site.send("PUT", "a", [{ n: 1 }])
  assert.match(await errorOf(site), /^refused (?=.*-1)(?=.*now)/)
  const worker = await site.start({ create: { ...site.create, from: "now" } })
  await site.send("POST", "a", [{ n: 2 }])
  assert.deepEqual(messagesOf(await worker.until("end")), [{ n: 2 }])
  await site.finish(worker)
})

trial("two workers that create a subscription share the history", async (site) => {
  await site.send("PUT", "a", [{ n: 1 }], { "stream-closed": "true" })
  await site.send("PUT", "b", [{ n: 2 }])
  const workers = await site.fleet(2, { create: { ...site.create, from: "-1" } })
  const handled = () => workers.flatMap((worker) => messagesOf(worker.all("end")).map(({ n }) => n))
  await patiently("both messages", () => handled().length >= 2)
  await site.finish(...workers)
  assert.deepEqual(handled().sort(), [1, 2])
})

trial("`create` accepts a subscription that has a wake stream, and keeps it", async (site) => {
  // The stream itself is missing, because a worker neither reads nor creates it.
  const wakes = `${site.id}/wakes`
  await site.subscribe({ wake_stream: wakes, lease_ttl_ms: FOR_EVER })
  await site.send("PUT", "a", [{ n: 1 }])
  const create = { ...site.create, lease: FOR_EVER }
  for (const change of [{ pattern: `${site.id}/other/*` }, { lease: 5000 }]) {
    const error = await errorOf(site, { create: { ...create, ...change } })
    assert.match(error, /^refused .*subscription_already_exists/)
  }
  const worker = await site.start({ create })
  assert.deepEqual(messagesOf(await worker.until("end")), [{ n: 1 }])
  await site.finish(worker)
  assert.equal((await site.control("GET")).wake_stream, wakes)
})

trial("a subscription with wakes serves the protocol's workers in turn", async (site) => {
  const flags = ["--pattern", site.create.pattern, "--wake-stream", `${site.id}/wakes`]
  const url = `${site.server.url}/v1/stream`
  Program.run("sub", "create", site.id, ...flags, "--lease", `${FOR_EVER}ms`, "--url", url)
  const { gate, open } = newGate()
  await site.send("PUT", "a", [{ gate }])
  const { wake_id, generation, token } = await site.claim()
  // Neither `from`, nor an omitted wake stream, nor the worker's own lease is a conflict.
  const worker = await site.start({ create: { ...site.create, from: "-1" }, lease: 60_000 })
  assert.deepEqual(worker.lines(), [{ type: "connected" }])
  const release = `__ds/subscriptions/${site.id}/release`
  await site.request("POST", release, { wake_id, generation }, { authorization: `Bearer ${token}` })
  await worker.until("begin")
  assert.equal((await site.claim()).error?.code, "ALREADY_CLAIMED")
  open()
  await site.finish(worker)
})

trial("a worker needs only its grants, and renews its credential", async (site) => {
  const keys = join(newFolder(), "keys.json")
  const newKey = (...grants) =>
    Program.run("key", "create", "--keys", keys, ...grants.flatMap((it) => ["--grant", it])).trim()
  const all = newKey("*:*")
  const least = newKey(`subscribe,read:${site.id}/jobs/`, `create,append:${site.id}/out/`)
  site.headers = { authorization: `Bearer ${all}` }
  site.server = await Program.server("--keys", keys).start()
  site.create = { pattern: `${site.id}/jobs/*` }
  const keyFile = join(newFolder(), "key")
  writeFileSync(keyFile, least)
  const worker = await site.start({ keyFile, single: true, lease: 6000 })
  await site.send("PUT", "a", [{ write: site.outputOf("a"), tokens: 2 }])
  await worker.until("end")
  await patiently("the acknowledgement", () => site.isAcknowledged())
  assert.equal((await site.output("a")).length, 2)
  writeFileSync(keyFile, "wrong")
  assert.equal((await worker.until("error"))[0].code, "unauthorized")
})

trial("a tenant's key ends the worker, with a message that names the cause", async (site) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const keyFile = join(newFolder(), "key")
  const key = Program.run("key", "create", ...keys, "--grant", "*:*", "--tenant", "acme/")
  writeFileSync(keyFile, key.trim())
  site.server = await Program.server(...keys).start()
  for (const create of [site.create, undefined])
    assert.match(await errorOf(site, { keyFile, create }), /tenant/)
})
