// Appends questions to `agents/NAME/inbox`, and shows them with the answers of `agents/NAME/output`.

import BASE from "./base.json" with { type: "json" }
import { followMany } from "./streams.js"
import { openWriter } from "./writer.js"

const NAMES = ["ada", "bob", "cleo"]
const SILENCE_MS = 10_000
const copyOf = (template) => document.getElementById(template).content.firstElementChild.cloneNode(true)

/** The element of each question, by its id. An answer can arrive before its question. */
const turns = new Map()
const turnOf = (id) => turns.get(id) ?? turns.set(id, copyOf("turn")).get(id)

function showQuestion(section, { id, text }) {
  const turn = turnOf(id)
  turn.querySelector("b").textContent = text
  section.querySelector("ol").append(turn)
}

function showOutput({ type, question, text }) {
  const turn = turnOf(question)
  const answer = turn.querySelector("span")
  if (type === "text") answer.append(text)
  if (type === "restart") {
    answer.textContent = ""
    turn.dataset.restarted = "Started again after an interruption. "
  }
  turn.dataset.last = type
  const state = type === "end" ? "Finished" : "Not finished yet"
  turn.querySelector("small").textContent = (turn.dataset.restarted ?? "") + state
  clearTimeout(turn.silence)
  if (type !== "end") turn.silence = setTimeout(showSilence, SILENCE_MS, turn)
}

/** A skip writes nothing, so the page sees only that the text has stopped. */
function showSilence(turn) {
  turn.querySelector("small").textContent = "The answer has stopped. It starts again, unless it was skipped"
  markSkipped()
}

/** Questions are answered in order, so an unfinished one before a later answer was skipped. */
function markSkipped() {
  for (const state of document.querySelectorAll("li:not([data-last=end]):has(~ [data-last]) small"))
    state.textContent = "Skipped"
}

/** The writer retries until the question is stored, and stores it once. */
async function ask(section, inbox) {
  const [input, button] = section.querySelector("form").elements
  const status = section.querySelector("[role=status]")
  const onStatus = ({ error }) => (status.textContent = error ? `Still sending: ${error.message}` : "")
  input.readOnly = button.disabled = true
  try {
    const writer = await openWriter(`${BASE}/${inbox}`, { onStatus })
    await writer.append({ id: crypto.randomUUID(), text: input.value })
    await writer.detach()
    input.value = status.textContent = ""
  } catch (error) {
    status.textContent = error.message
  }
  input.readOnly = button.disabled = false
}

/** The function that shows a message, for each stream. */
const views = new Map()
for (const name of NAMES) {
  const section = document.querySelector("main").appendChild(copyOf("conversation"))
  section.ariaLabel = section.querySelector("h2").textContent = name
  section.onsubmit = (event) => {
    event.preventDefault()
    ask(section, `agents/${name}/inbox`)
  }
  views.set(`agents/${name}/inbox`, (question) => showQuestion(section, question))
  views.set(`agents/${name}/output`, showOutput)
}

const notice = document.getElementById("notice")
const onStatus = ({ error }) => (notice.textContent = error ? `This page may be out of date: ${error.message}` : "")
try {
  for await (const { updates } of followMany(BASE, { streams: [...views.keys()], offset: "-1", onStatus })) {
    for (const { stream, messages, status } of updates) {
      if (status === "deleted" || status === "replaced") location.reload()
      for (const message of messages) views.get(stream)(message)
    }
    markSkipped()
  }
} catch (error) {
  onStatus({ error })
}
