// Shared by the tests of answers: workers, and answers written by hand.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { createAnswers } from "streamkeeper/answers"
import { eventually } from "./kit/index.mjs"

export const never = () => assert.fail("no model is asked")
export const typed = (body, type = "text/event-stream") =>
  new Response(body, { headers: { "Content-Type": type } })
export const dataIn = (text) => [...text.matchAll(/^data: (.*)$/gm)].map(([, data]) => data)
export const data = async (response) => dataIn(await (await response).text())

/**
 * The functions, with the list of reported errors. A unique header keeps it apart from other
 * workers, as a process would be.
 */
export function worker({ url }, options) {
  const errors = []
  const own = {
    url: `${url}/v1/stream`,
    headers: { "X-Worker": randomUUID() },
    onError: (error) => errors.push(error),
  }
  return { ...createAnswers({ ...own, ...options }), errors }
}

/**
 * Reads a response in the background. `done` gives its text, and `isBroken` shows how it has ended.
 */
export function watch(response) {
  const client = {
    text: "",
    isBroken: false,
    sees: (part) => eventually(`"${part}"`, () => client.text.includes(part)),
  }
  const read = async () => {
    for await (const text of response.body.pipeThrough(
      new TextDecoderStream("utf-8", { ignoreBOM: true }),
    ))
      client.text += text
  }
  client.done = read()
    .catch(() => (client.isBroken = true))
    .then(() => client.text)
  return client
}

/** Starts an answer, and reads it as its first client. */
export async function ask({ keep }, { name = randomUUID(), type, ...options } = {}) {
  const answer = { name }
  const body = new ReadableStream({ start: (controller) => void (answer.controller = controller) })
  answer.client = watch(
    await keep(name, (run) => (Object.assign(answer, run), typed(body, type)), options),
  )
  answer.write = (text) => answer.controller.enqueue(Buffer.from(text))
  answer.say = (word) => (answer.write(`data: ${word}\n\n`), answer.client.sees(`data: ${word}\n`))
  answer.finish = () => (answer.controller.close(), answer.client.done)
  return answer
}
