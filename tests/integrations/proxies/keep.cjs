// Keeps an answer under each name in the arguments, and checks that a second reader receives it too.
const assert = require("node:assert/strict")
const { setTimeout: sleep } = require("node:timers/promises")
const { createAnswers } = require("../../../sdk/js/src/answers/index.ts")

const answers = createAnswers({ format: "plain" })

async function check(name) {
  const tokens = Array.from({ length: 20 }, (_, number) => `data: ${name} ${number}\n\n`)
  async function* model() {
    for (const token of tokens) yield await sleep(20, Buffer.from(token))
  }
  const headers = { "Content-Type": "text/event-stream" }
  const kept = await answers.keep(
    name,
    () => new Response(ReadableStream.from(model()), { headers }),
  )
  await kept.text()
  const stored = await (await fetch(answers.url(name))).text()
  assert.deepEqual(stored.match(/^data: answers\/.*\n\n/gm), tokens)
}

Promise.all(process.argv.slice(2).map(check)).then(() => process.exit())
