// A running handler must not store an erased account again.

import assert from "node:assert/strict"
import { patiently } from "../../kit/index.mjs"
import { FOR_EVER, newGate, trial } from "../site.mjs"

const options = { single: true, concurrency: 3, lease: FOR_EVER }

async function eraseDeleted(site, folder) {
  const headers = { "Stream-Erase": "deleted-below" }
  const response = await site.request("PATCH", site.name(folder), undefined, headers)
  assert.equal(response.status, 200, await response.text())
}

trial("an erasure aborts the handlers of its streams, and no others", async (site) => {
  const { gate, open } = newGate()
  const worker = await site.start(options)
  // These handlers ignore their abort, where the language allows that.
  const think = { gate, deaf: true }
  const write = (job, tokens) => ({ write: site.outputOf(job), tokens })
  const jobs = {
    "ada/thinks": [think, write("ada/thinks", 1)],
    "ada/writes": [write("ada/writes", 1), think, write("ada/writes", 2)],
    "adam/thinks": [think, write("adam/thinks", 1)],
  }
  for (const [job, steps] of Object.entries(jobs)) await site.send("PUT", job, [{ n: 0, steps }])
  await worker.until("begin", 3)
  await patiently("the first token", async () => (await site.output("ada/writes")).length)

  for (const job of Object.keys(jobs)) await site.send("DELETE", job)
  assert.ok((await site.request("DELETE", site.outputOf("ada/writes"))).ok)
  await eraseDeleted(site, "ada/")
  open()

  const skipped = (await worker.until("skipped", 2)).map(({ stream }) => stream)
  assert.deepEqual(skipped.sort(), ["ada/thinks", "ada/writes"].map(site.name))
  await patiently("the neighbour", async () => (await site.output("adam/thinks")).length)
  await site.finish(worker)
  assert.deepEqual(await site.output("ada/thinks"), [])
  assert.equal((await site.request("HEAD", site.outputOf("ada/writes"))).status, 404)
})

trial("a handler that is aborted by an erasure creates no output", async (site) => {
  const worker = await site.start(options)
  const steps = [{ wait: FOR_EVER }, { write: site.outputOf("ada/inbox"), tokens: 1 }]
  await site.send("PUT", "ada/inbox", [{ n: 0, steps }])
  await worker.until("begin")
  await site.send("DELETE", "ada/inbox")
  await eraseDeleted(site, "ada/")
  await worker.until("aborted")
  await worker.until("skipped")
  await site.send("PUT", "ada/inbox", [{ n: 1 }])
  assert.deepEqual((await worker.until("end"))[0].messages, [{ n: 1 }])
  await site.finish(worker)
  assert.equal((await site.request("HEAD", site.outputOf("ada/inbox"))).status, 404)
})
