// Shows the history of a chat as a conversation. A record keeps the first `from` messages and replaces the others.

/** Messages that the page holds, and the characters and parts that it shows of each. */
const MOST_MESSAGES = 500
const MOST_CHARACTERS = 20 * 1024
const MOST_PARTS = 200

/** @param {string} name @param {string} className */
function element(name, className, textContent = "") {
  return Object.assign(document.createElement(name), { className, textContent })
}

/** @param {unknown[]} values */
const firstText = (...values) => values.find((value) => typeof value === "string")

/**
 * The text of a part in the form of the AI SDK, OpenAI, Anthropic or Pydantic AI. Other parts get a label and their JSON.
 *
 * @param {any} part
 * @returns {{ text: string, isReasoning?: boolean, label?: string }}
 */
function describe(part) {
  const type = firstText(part?.type, part?.part_kind) ?? "data"
  if (type === "step-start") return { text: "" }
  const text = firstText(part, part?.text, part?.thinking, part?.content)
  const isTool = /tool|function/.test(type)
  if (text !== undefined && !isTool) return { text, isReasoning: /reasoning|thinking/.test(type) }
  const name = firstText(part?.toolName, part?.tool_name, part?.name, part?.function?.name, type.replace(/^tool-/, ""))
  const label = [isTool ? `Tool: ${name}` : type, firstText(part?.state, part?.filename)].filter(Boolean).join(" · ")
  return { text: JSON.stringify(part, null, 2), label: label.slice(0, 200) }
}

/** @param {any} message */
function render(message) {
  const role = firstText(message?.role, message?.kind) ?? "message"
  const turn = element("article", role === "user" || role === "request" ? "turn asked" : "turn")
  turn.append(element("p", "role", role.slice(0, 100)))
  const parts = [message?.parts ?? message?.content ?? (message?.tool_calls ? [] : message), message?.tool_calls ?? []].flat()
  let room = MOST_CHARACTERS
  for (const { text, isReasoning, label } of parts.slice(0, MOST_PARTS).map(describe)) {
    if (!text) continue
    // A large file or result must leave room for the text after it.
    const most = label ? Math.floor(room / 4) : room
    const content = element("pre", isReasoning ? "part-reasoning" : "", text.length > most ? `${text.slice(0, most)} …` : text)
    room -= Math.min(most, text.length)
    if (label) turn.appendChild(element("details", "")).append(element("summary", "part-note", label), content)
    else turn.append(content)
  }
  if (parts.length > MOST_PARTS) turn.append("…")
  return turn
}

/** The messages that remain of the records so far, as the children of an element. */
export class Conversation {
  #list
  /** The elements, each with the number of its message. @type {{ number: number, node: HTMLElement }[]} */
  #shown = []
  #older = element("p", "notice", 'Older messages are not shown. "JSON" has all records.')
  #running = element("a", "part-note", "An answer is being written")

  /** @param {HTMLElement} list */
  constructor(list) {
    this.#list = list
  }

  /** Applies the next record. Returns whether it belongs to a history. @param {string} json */
  apply(json) {
    const record = JSON.parse(json)
    // It was erased.
    if (record === null) return true
    const { from, messages, run, end, how } = record
    if (!Number.isInteger(from) || from < 0 || !Array.isArray(messages)) return false
    while ((this.#shown.at(-1)?.number ?? -1) >= from) this.#shown.pop()?.node.remove()
    if (messages.length > MOST_MESSAGES) this.#list.prepend(this.#older)
    else if (from === 0) this.#older.remove()
    for (let at = Math.max(0, messages.length - MOST_MESSAGES); at < messages.length; at++) {
      this.#add(from + at, render(messages[at]))
    }
    if (end) this.#running.remove()
    if (typeof how === "string" && how !== "done") {
      const note = element("p", how === "stopped" ? "part-note" : "part-error", `Answer: ${how.slice(0, 100)}`)
      this.#add(from + messages.length - 1, note)
    }
    if (typeof run === "string") {
      this.#list.appendChild(this.#running).setAttribute("href", `runs/${encodeURIComponent(run)}`)
    }
    return true
  }

  /** @param {number} number @param {HTMLElement} node */
  #add(number, node) {
    this.#shown.push({ number, node: this.#list.appendChild(node) })
    if (this.#shown.length <= MOST_MESSAGES) return
    this.#shown.shift()?.node.remove()
    this.#list.prepend(this.#older)
  }
}
