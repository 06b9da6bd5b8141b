// Shows a stream: what is there, then what comes. The reader is `follow` of the npm package. What the page holds is
// bounded, so neither a large message nor a long stream stops it.

import "./append.js"
import { Answer, partsOf } from "./answer.js"
import { styled } from "./colours.js"
import { Conversation } from "./conversation.js"
import { keepDraft } from "./draft.js"
import { Events } from "./events.js"
import { measure } from "./facts.js"
import { hex, hexColumns } from "./hex.js"
import { COMMA, Values, coloured, pretty } from "./json.js"
import { Offsets, position } from "./offsets.js"
import { here, keepFilter, linkedEnd, linkedFilter, offerLink } from "./share.js"
import { follow } from "./streams.js"
import { Terminal } from "./terminal.js"
import { MOST_TEXT, textView } from "./text.js"
import { whileVisible } from "./visible.js"
import { reloadWhenCreated } from "./waiting.js"

const page = document.getElementById("stream")
const { url, type, mode, query } = page.dataset
const by = (id) => document.getElementById(id)
const messages = by("messages")
const hasGaps = "gaps" in page.dataset
const isRecent = "recent" in page.dataset
const isArray = /^application\/json\s*(;|$)/i.test(type)
const newestFirst = messages.classList.contains("newest-first")

/** The stream with the credentials of this page. */
const target = query ? `${url}?${query}` : url

/** Bytes that are shown of each message. */
const SHOWN_BYTES = 20 * 1024
/** Bytes of the largest record of a conversation. */
const RECORD_BYTES = 16 * 1024 * 1024
/** Characters of a JSON message in the list. */
const LINE = 300
/** Messages that the page holds. */
const MOST_MESSAGES = 500
/** Most and least bytes that are shown at a time while the page fills. */
const STEP = 64 * 1024
const LEAST_STEP = 8
/** Bytes that are shown at a time once the page follows the stream. It handles clicks between two steps. */
const ROLLING_STEP = 1024 * 1024

const offsets = new Offsets(page.dataset.offset)
/** Whether the oldest messages are removed: the page follows the stream, or its address has no offset. */
let rolls = isRecent

/** The address of all data from an offset on, in one response. */
const wholeFrom = (token) => `${url}?offset=${token}&page-size=all${query && "&" + query}`

/** The position to which this page still has to scroll. */
let scrollEnd = linkedEnd()

// ---- What is shown.

let isFrameDue = false

/** Changes the list. A page that was scrolled to the end stays there, at the cost of one layout for each frame. */
function show(change) {
  if (rolls && !newestFirst && !isFrameDue) {
    const room = document.scrollingElement
    const atEnd = room.scrollHeight - room.scrollTop - room.clientHeight < 80
    isFrameDue = true
    requestAnimationFrame(() => {
      isFrameDue = false
      if (atEnd) room.scrollTop = room.scrollHeight
    })
  }
  change()
}

/** Says that the page no longer begins with the first message. */
const showCut = () => (by("older").hidden = false)

function element(name, className, text = "") {
  const made = document.createElement(name)
  made.className = className
  made.textContent = text
  return made
}

/** The server overwrites an erased JSON message with one of these values, and fills it up with spaces. */
const ERASED = /^(null|0) +$/

/** A JSON message or an event as one line, which opens on a click. */
function oneLine(text, isJson, name) {
  if (isJson && ERASED.test(text)) return element("span", "erased", "erased")
  const message = element("details", "json")
  const line = element("summary", "line")
  if (name) line.append(element("strong", "", name.slice(0, LINE)), " ")
  line.append(isJson ? coloured(text.slice(0, LINE)) : text.slice(0, LINE), text.length > LINE ? " …" : "")
  message.append(line)
  message.addEventListener("toggle", () => {
    if (message.childElementCount > 1) return
    const all = element("pre", "")
    all.append(isJson ? coloured(pretty(text)) : text)
    message.append(all)
  })
  return message
}

/** The offset at which a message begins: a link, and a button that copies it. */
function beginning(token) {
  const link = element("a", "offset", token.split("_")[1].replace(/^0+(?=.)/, ""))
  link.href = here(token)
  link.title = `Offset ${token}`
  const copy = element("button", "copy", "copy")
  Object.assign(copy, { type: "button", value: token, title: `Copy the offset ${token}` })
  const both = element("span", "beginning")
  both.append(link, copy)
  return both
}

function row({ token, className, name, text, start, cut }) {
  const row = element("article", "message")
  row.position = position(token)
  if (!hasGaps) row.append(beginning(token))
  const content = text()
  row.text = name ? `${name} ${content}` : content
  const isJson = className === "json" || /^[{[]/.test(content)
  row.append(className === "hex" ? hexColumns(content, start) : oneLine(content, isJson, name))
  row.hidden = !matchesFilter(row)
  if (cut > 0) {
    const more = element("a", "cut", `${cut.toLocaleString("en")} more bytes: open from here`)
    more.href = wholeFrom(token)
    row.append(more)
  }
  return row
}

/** Characters of each message that the page holds, oldest first. */
const sizes = []
const rowsAreFull = (most) => sizes.length >= most || sizes.reduce((sum, size) => sum + size, 0) >= 4 * MOST_TEXT

/** Adds messages in one step: the page is laid out once, and messages that would be removed at once are left out. */
function showRows(rows) {
  if (rows.length === 0) return
  const made = (rolls ? rows.slice(-MOST_MESSAGES) : rows).map(row)
  if (made.length < rows.length) showCut()
  sizes.push(...made.map((row) => row.text.length))
  show(() => {
    messages.append(...made)
    while (rolls && sizes.length > 1 && rowsAreFull(MOST_MESSAGES + 1)) {
      messages.querySelector(".message").remove()
      sizes.shift()
      showCut()
    }
  })
  showNoMatch()
}

const filter = by("filter")
if (filter) {
  filter.value = linkedFilter()
  keepFilter(filter, page.querySelectorAll(".bar nav a, #older a, #newest"))
}
const matchesFilter = (row) => !filter?.value || row.text.toLowerCase().includes(filter.value.toLowerCase())
filter?.addEventListener("input", () => {
  for (const row of messages.querySelectorAll(".message")) row.hidden = !matchesFilter(row)
  showNoMatch()
})

function showNoMatch() {
  if (filter) by("no-match").hidden = !filter.value || messages.querySelector(".message:not([hidden])") !== null
}

/** The methods that all views with rows have in common. */
const rowsView = {
  isFull: () => rowsAreFull(MOST_MESSAGES),
  first: () => messages.querySelector(".message")?.position,
  empty() {
    messages.replaceChildren()
    sizes.length = 0
  },
}

function growingText(className, render) {
  return textView(messages.appendChild(element("pre", className)), { render, show, rolls: () => rolls, onCut: showCut })
}

/**
 * The views of a stream. `begin` takes the position of the first byte, `add` the bytes in order. A view that removes old
 * data has `first`, which returns the position of the oldest data that it still shows.
 */
const views = {
  json() {
    let next
    let values
    return {
      begin(start) {
        next = start
        values = new Values(SHOWN_BYTES)
      },
      add(piece) {
        const rows = []
        for (const { bytes, length } of values.feed(piece)) {
          const text = () => new TextDecoder().decode(bytes)
          rows.push({ token: offsets.at(next), className: "json", text, cut: length - bytes.length })
          // A message is stored with a comma.
          next += BigInt(length) + 1n
          if (!rolls && sizes.length + rows.length >= MOST_MESSAGES) break
        }
        showRows(rows)
      },
      resume: () => next,
      ...rowsView,
    }
  },
  events() {
    const events = new Events(SHOWN_BYTES)
    let next
    return {
      begin(start) {
        next = start
      },
      add(piece) {
        const shown = [...events.feed(piece)].filter(({ data }) => data !== undefined)
        showRows(shown.map(({ name, data, start, cut }) => (
          { token: offsets.at(next + BigInt(start)), className: "event", name, text: () => data, cut }
        )))
        next += BigInt(piece.length)
      },
      resume: () => next,
      ...rowsView,
    }
  },
  answer() {
    const [events, answer] = [new Events(MOST_TEXT), new Answer()]
    let isCertain = new URLSearchParams(location.search).get("view") === "answer"
    return growingText("answer", function* (piece) {
      for (const event of events.feed(piece)) {
        if (event.data === undefined) continue
        const parts = partsOf(event)
        // The first event shows whether this is an answer.
        if (!parts && !isCertain) location.replace(page.querySelector('[data-view="events"]').href)
        isCertain = true
        yield* answer.elements(parts ?? [])
      }
    })
  },
  chat() {
    const conversation = new Conversation(messages.appendChild(element("div", "conversation")))
    let next
    let values
    return {
      begin(start) {
        next = start
        values = new Values(RECORD_BYTES)
      },
      add: (piece) => show(() => {
        for (const { bytes, length } of values.feed(piece)) {
          const isHistory = length === bytes.length && conversation.apply(new TextDecoder().decode(bytes))
          if (!isHistory) return location.replace(page.querySelector('[data-view="json"]').href)
          next += BigInt(length) + 1n
        }
      }),
      isFull: () => false,
      resume: () => next,
    }
  },
  text() {
    const decoder = new TextDecoder()
    const terminal = new Terminal()
    return growingText("text", (piece) => {
      const { removed, added } = terminal.write(decoder.decode(piece, { stream: true }))
      return [removed, ...added.map(styled)]
    })
  },
  image() {
    const image = element("img", "image")
    image.alt = `Content of the stream (${type})`
    messages.append(image)
    let next
    return {
      begin(start) {
        next = start
      },
      add(piece) {
        next += BigInt(piece.length)
      },
      // The browser decodes the whole stream. The parameter makes it load the image again.
      flush() {
        image.src = `${wholeFrom("-1")}&cursor=${next}`
      },
      isFull: () => false,
      resume: () => next,
      empty() {},
    }
  },
  hex() {
    let next
    return {
      begin(start) {
        next = start
      },
      add(piece) {
        const shown = piece.subarray(0, SHOWN_BYTES)
        const start = next
        const text = () => hex(shown)
        showRows([{ token: offsets.at(next), className: "hex", text, start, cut: piece.length - shown.length }])
        next += BigInt(piece.length)
      },
      resume: () => next,
      ...rowsView,
    }
  },
}
const view = views[mode]()

// ---- Reading.

/** `failure` is the error of the current outage, and `end` the status after the last request. */
const state = { isPaused: false, isFull: false, isUpToDate: false, isOffline: false, isSilent: false, failure: undefined, end: undefined }
let onChange = () => {}
let updatedAt = new Date()
const age = element("span", "muted", "")
by("status").after(age)

/** @returns {[text: string, kind: string]} */
function describe({ isPaused, isFull, isUpToDate, isOffline, isSilent, failure, end }) {
  if (end) return [end, "ended"]
  if (isPaused) return ["Paused", "paused"]
  if (isFull) return ["More messages", "paused"]
  if (document.hidden) return ["Paused while this tab is hidden", "paused"]
  if (isOffline) return ["Offline", "down"]
  if (!failure && !isSilent) return isUpToDate ? ["Live", "live"] : ["Connecting", ""]
  return [`Disconnected, trying again: ${failure?.status ? `status ${failure.status}` : "the server does not answer"}`, "down"]
}

/** @param {Partial<typeof state>} changes */
function update(changes) {
  const [text, kind] = describe(Object.assign(state, changes))
  // Screen readers announce each change.
  if (by("status").textContent !== text) by("status").textContent = text
  by("status").dataset.kind = kind
  age.hidden = kind !== "down" && (kind !== "ended" || text === "Closed")
  age.textContent = `Last update: ${updatedAt.toLocaleTimeString()}`
  onChange()
}

// The reader notices a lost network only after a silence. New data disproves it: a local server needs no network.
for (const event of ["offline", "online"]) addEventListener(event, () => update({ isOffline: event === "offline" }))
addEventListener("silence", ({ detail }) => update({ isSilent: detail }))

// A tab that is shown again is not live before it has caught up.
document.addEventListener("visibilitychange", () => update({ isUpToDate: false }))

/** The reader waits here, so there is only ever one. */
async function untilWanted() {
  while (state.isPaused || state.isFull) await new Promise((resolve) => (onChange = resolve))
}

/** The bytes of a batch as they are stored: JSON has a comma after each message, and no brackets. @param {Uint8Array} bytes */
const asStored = (bytes) => (isArray ? bytes.subarray(1).fill(COMMA, -1) : bytes)

/** @param {{ bytes: Uint8Array, offset: string, upToDate: boolean }} batch */
async function showBatch(batch) {
  await untilWanted()
  const bytes = asStored(batch.bytes)
  const asked = position(offsets.end)
  const counted = position(batch.offset) - BigInt(bytes.length)
  // The server sends a whole message if the offset lies inside it. With gaps, the positions are only estimates.
  const start = counted < asked ? counted : asked
  // A link may begin inside a message, and then shows only the rest of it.
  const isWhole = isRecent || mode === "json" || mode === "chat"
  const first = isWhole ? start : asked
  if (first <= BigInt(page.dataset.earliest)) by("older").hidden = true
  await offsets.advance(batch.offset, target)
  await showBytes(bytes.subarray(Number(first - start)), first)
  by("offset").textContent = offsets.end
  measure(target)
  rolls ||= batch.upToDate
  updatedAt = new Date()
  update({ isUpToDate: state.isUpToDate || batch.upToDate, isOffline: false })
}

const isFull = () => !rolls && view.isFull()

/**
 * Shows bytes in steps, so that the page is full where it says.
 * @param {Uint8Array} bytes @param {bigint} start The position of the first byte.
 */
async function showBytes(bytes, start) {
  view.begin(start)
  for (let done = 0; done < bytes.length; ) {
    if (isFull()) await offerNextPart(start + BigInt(done))
    else if (rolls && done > 0) await new Promise((resolve) => setTimeout(resolve))
    const step = bytes.subarray(done, done + stepBytes())
    view.add(step)
    scrollIfReached()
    done = isFull() ? Number(view.resume() - start) : done + step.length
  }
  view.flush?.()
}

function stepBytes() {
  if (rolls) return ROLLING_STEP
  return scrollEnd ? Math.min(STEP, Math.max(LEAST_STEP, Number(scrollEnd - view.resume()))) : STEP
}

function scrollIfReached() {
  if (!scrollEnd || view.resume() < scrollEnd) return
  scrollEnd = 0n
  view.flush?.()
  if (!newestFirst) return scrollTo(0, document.scrollingElement.scrollHeight)
  // Newer messages are about to appear above it.
  const linked = messages.lastElementChild
  requestAnimationFrame(() => linked?.scrollIntoView({ block: "center" }))
}

/** Waits until the visitor wants the messages that do not fit. @param {bigint} next The position of the first one. */
async function offerNextPart(next) {
  view.flush?.()
  by("offset").textContent = offsets.at(next)
  const more = element("button", "more", "Show the next messages")
  more.type = "button"
  more.addEventListener("click", () => {
    more.remove()
    view.empty()
    showCut()
    scrollTo(0, 0)
    update({ isFull: false })
  })
  page.insertBefore(more, newestFirst ? messages : messages.nextSibling)
  update({ isFull: true })
  await untilWanted()
  view.begin(next)
}

const pauseButton = by("pause")
pauseButton.addEventListener("click", () => {
  update({ isPaused: !state.isPaused })
  pauseButton.setAttribute("aria-pressed", String(state.isPaused))
  pauseButton.textContent = state.isPaused ? "Resume" : "Pause"
})

/** Shows the stream until it is closed. @param {AbortSignal} signal */
async function read(signal) {
  const address = new URL(target, location.href)
  // Positions are counted from the lengths of the messages, so the server must not add to them.
  if (isArray) address.searchParams.set("message-offsets", "false")
  const onStatus = ({ error }) => update({ failure: error })
  try {
    for await (const batch of follow(address, { offset: offsets.end, onStatus, raw: true, signal })) await showBatch(batch)
  } catch (error) {
    if (error.code !== "trimmed") throw error
    offsets.end = error.earliestOffset
    messages.append(element("p", "notice", `The messages before ${offsets.end} were deleted, by a trim or by retention`))
    await read(signal)
  }
}

function showClosed() {
  update({ end: "Closed" })
  by("append")?.remove()
  by("closed").hidden = false
}

/** @param {Error & { code?: string }} error */
function showRefusal({ code, message }) {
  const isDeleted = code === "deleted" || code === "not_found"
  const cause = code === "unauthorized" ? "Your key or link is no longer valid. Reload to sign in" : message
  update({ end: isDeleted ? "Deleted" : cause })
  if (isDeleted || code === "replaced") keepDraft()
  by("append")?.remove()
  if (isDeleted) reloadWhenCreated(target).catch(showRefusal)
  // A newer answer, for example, has the name now.
  if (code === "replaced" && isRecent) location.reload()
}

// The newest messages are on the page if it follows the stream; otherwise the link opens them.
by("newest").addEventListener("click", (event) => {
  if (!rolls) return
  event.preventDefault()
  scrollTo(0, newestFirst ? 0 : document.scrollingElement.scrollHeight)
})

// A link begins with the oldest data on this page. If this page opened with the newest data, the link scrolls there.
offerLink(() => {
  const first = view.first?.()
  const start = first === undefined ? page.dataset.offset : offsets.at(first)
  return here(start, { end: isRecent ? view.resume() : linkedEnd(), filter: filter?.value })
})

await whileVisible(read).then(showClosed, showRefusal)
pauseButton.hidden = true
