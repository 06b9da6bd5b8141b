// Appends what visitors type, or a file that they choose, to the stream of the page.
//
// Each message has a temporary producer of its own. If its outcome is unknown, the same content is sent with the same
// producer again, so the server stores it once.

import { restoreDraft } from "./draft.js"

const by = (id) => document.getElementById(id)
const { url, type, query, incarnation } = by("stream").dataset

/** Milliseconds after which a request counts as lost, and the bytes that extend that time by one more. */
const TIMEOUT = 20_000
const BYTES_PER_MILLISECOND = 10

/** The server has answered that it does not store the request. */
class Refusal extends Error {}

const target = query ? `${url}?${query}` : url

/** Milliseconds between two requests to a silent server. */
const PROBE_PAUSE = 1000

let isSilent = false
/** Tells the page that the server is silent, until it answers again. The reader would notice that much later. */
async function reportSilence() {
  if (isSilent) return
  const report = (detail) => dispatchEvent(new CustomEvent("silence", { detail: (isSilent = detail) }))
  const probe = () => fetch(target, { method: "HEAD", cache: "no-store", signal: AbortSignal.timeout(TIMEOUT) })
  report(true)
  while (!(await probe().catch(() => null))) await new Promise((resolve) => setTimeout(resolve, PROBE_PAUSE))
  report(false)
}

/** Returns a successful response. @param {Record<string, string>} headers @param {string | File} [body] */
async function post(headers, body) {
  const bytes = body?.size ?? body?.length ?? 0
  const response = await fetch(target, {
    method: "POST",
    // The message is meant for this stream, not for a later one with its name.
    headers: { ...headers, "stream-incarnation": incarnation },
    body,
    redirect: "error",
    signal: AbortSignal.timeout(TIMEOUT + Math.ceil(bytes / BYTES_PER_MILLISECOND)),
  }).catch((cause) => {
    reportSilence()
    throw new Error("the server does not answer", { cause })
  })
  if (response.ok && response.headers.has("stream-next-offset")) return response
  const problem = await response.json().catch(() => null)
  const reason = problem?.detail ?? `a proxy responds in place of the server, with status ${response.status}`
  // A full disk or quota has the status 507.
  const isCertain = (response.status >= 400 && response.status < 500) || response.status === 507
  throw isCertain ? new Refusal(reason) : new Error(reason)
}

/** Asks for an epoch, which stores nothing. Returns the headers of the producer's first append. */
async function newProducer() {
  const digits = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => (byte % 16).toString(16))
  const producer = { "producer-id": `sk-temporary-${digits.join("")}`, "producer-epoch": "0", "producer-seq": "0" }
  const { headers: offer } = await post({ ...producer, "producer-claim": "true" })
  if (offer.has("stream-closed")) throw new Refusal("the stream is closed")
  return { ...producer, "producer-epoch": offer.get("producer-epoch") }
}

/** The producers of the contents that may have been stored. @type {Map<string | File, Record<string, string>>} */
const unconfirmed = new Map()

/** Returns the sentence that confirms the message. @param {string | File} content */
async function append(content) {
  const isRepeated = unconfirmed.has(content)
  if (!isRepeated) unconfirmed.set(content, await newProducer())
  try {
    const stored = await post({ ...unconfirmed.get(content), "content-type": type }, content)
    unconfirmed.delete(content)
    const offset = stored.headers.get("stream-next-offset")
    return stored.status === 204 ? `Appended: ${offset}. An earlier attempt had stored it.` : `Appended: ${offset}`
  } catch (error) {
    // A refusal says nothing about an earlier attempt.
    if (error instanceof Refusal && !isRepeated) unconfirmed.delete(content)
    throw error
  }
}

const form = by("append")
const typed = () => by("text").files?.[0] ?? by("text").value
const answer = by("answer")

function say(text, kind = "") {
  answer.textContent = text
  answer.dataset.kind = kind
}

if (restoreDraft()) say("You typed this text for an earlier stream with this name. It is not appended to this one.")

let isSending = false
form?.addEventListener("submit", async (event) => {
  event.preventDefault()
  if (isSending) return
  isSending = true
  say("Appending")
  const content = typed()
  try {
    say(await append(content))
    // The visitor may have begun the next message.
    if (form.isConnected && typed() === content) form.reset()
  } catch ({ message }) {
    const doubt = `Not confirmed: ${message}. It may be stored. If you send it again unchanged, it is stored only once.`
    say(unconfirmed.has(content) ? doubt : `Not appended: ${message}`, "bad")
  }
  isSending = false
})
form?.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) form.requestSubmit()
})
