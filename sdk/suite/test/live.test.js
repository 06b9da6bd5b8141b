// Busy workers of both packages, whose tokens use live batches where the way to the server allows it.
// Whatever happens on that way, each answer is whole.

import assert from "node:assert/strict"
import { delimiter, join } from "node:path"
import { afterEach, test } from "node:test"
import {
  EAGER,
  IS_LONG,
  Program,
  Tap,
  cutInsideLines,
  patiently,
  randomOf,
} from "../../js/test/kit/index.mjs"
import { Chat } from "../kit/client.js"
import { PYTHON_ENV } from "../kit/install.js"
import { Model } from "../kit/provider.js"
import { DEPLOYED, startProxy } from "../kit/proxies.js"
import { isOk, startCluster, startServer } from "../kit/servers.js"
import { startWorker } from "../setups/index.js"
import { newKey } from "./site.js"

const ANSWERS = 3

/** Other runtimes than Node.js and Python have no live batch. */
const LANGUAGES = ["hono", "uvicorn"]

/** On a busy machine, the workers might not append often enough. */
const EAGER_ENV = {
  ...EAGER,
  PYTHONPATH: [PYTHON_ENV.PYTHONPATH, join(import.meta.dirname, "../kit/eager")].join(delimiter),
}

afterEach(Program.endAll)

/**
 * Lets each language write answers through a way of its own, for as long as `during` takes.
 * @template {{ url: string }} Way
 * @param {() => Promise<Way>} startWay
 * @param {(ways: Way[]) => Promise<unknown>} during
 * @param {NodeJS.ProcessEnv} [env] of the workers
 */
async function writeAnswers(startWay, during, env) {
  const ways = await Promise.all(LANGUAGES.map(startWay))
  const options = { startTimeout: 60 }
  const workers = await Promise.all(
    LANGUAGES.map((name, at) => startWorker(name, ways[at], options, { ...EAGER_ENV, ...env })),
  )
  for (const worker of workers) worker.log = ""
  let isEnding = false

  /** @param {Program} worker */
  async function answer(worker) {
    const chat = new Chat()
    const model = new Model()
    const own = chat.ask(worker, model)
    do {
      await model.say(1, { pauseMs: 10 })
      await Promise.race([own.has(model.tokens.length), own.closed])
    } while (!isEnding && !own.ending)
    model.finish()
    await own.shows(model, "done")
    await chat.resume(worker).shows(model, "done")
  }

  const answers = workers.flatMap((worker) => Array.from({ length: ANSWERS }, () => answer(worker)))
  await Promise.all([...answers, during(ways).finally(() => (isEnding = true))])
  for (const { log } of workers) assert.doesNotMatch(log, /reported:/)
}

/** @param {Tap[]} taps */
async function untilLines(taps, more = 20) {
  const wanted = taps.map(({ lines }) => lines + more)
  await patiently("lines are sent", () => taps.every(({ lines }, at) => lines >= wanted[at]))
}

for (const side of /** @type {const} */ (["onRequest", "onResponse"])) {
  test(`a connection breaks inside a line (${side})`, async () => {
    const server = await startServer()
    await writeAnswers(
      () => new Tap().start(server),
      async (taps) => {
        await untilLines(taps)
        const cuts = taps.map((tap) => (tap[side] = cutInsideLines(randomOf(side))))
        await patiently("the cuts", () => cuts.every(({ left }) => !left))
      },
    )
  })
}

for (const name of ["nginx", ...(IS_LONG ? Object.keys(DEPLOYED) : [])]) {
  test(`behind ${name}, tokens use ordinary requests`, async () => {
    const key = newKey()
    const server = await startServer(["--keys", key.file])
    const proxy = await startProxy(name, server.url, "/v1/stream/__ds/jwks.json")
    // The tap sees what the packages send.
    await writeAnswers(
      () => new Tap().start(proxy),
      async (taps) => {
        await patiently("questions", () => taps.every(({ questions }) => questions >= 20))
        for (const { live } of taps) assert.deepEqual(live, [])
      },
      { STREAM_AUTH: key.secret },
    )
  })
}

test("the nodes of a cluster restart one by one", async () => {
  const { nodes } = await startCluster(1)
  await writeAnswers(
    () => new Tap().start(nodes[0]),
    async (taps) => {
      await untilLines(taps)
      const first = taps.flatMap(({ live }) => live)
      for (const [at, node] of nodes.entries()) {
        // As when a host name moves to another node.
        for (const tap of taps) tap.target = nodes[(at + 1) % nodes.length]
        await node.kill("SIGTERM")
        await node.start()
        await patiently("the node is ready", () => isOk(`${node.url}/readyz`))
      }
      assert.ok(first.every(({ isClosed }) => isClosed))
      await untilLines(taps)
    },
  )
})
