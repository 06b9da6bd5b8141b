// Keeps a page of the observer fresh while its tab is visible, and shows its feed of events.

import "./chart.js"
import "./offsets.js"
import { coloured, pretty } from "./json.js"

const by = (id) => document.getElementById(id)
const every = by("every")

// On a phone the menu scrolls sideways.
const tab = document.querySelector("header nav [aria-current]")
if (tab) tab.parentElement.scrollLeft = tab.offsetLeft - innerWidth / 2

// ---- Refreshing: the page is asked for again, and what it shows takes the place of what was shown.

try {
  every.value = localStorage.getItem("every") ?? every.value
} catch {
  // A browser that keeps nothing keeps no choice.
}
if (every.value === "") every.value = "2"

/** Puts new content in place; what is open stays open, and what has the focus keeps it. */
function replace(content) {
  const live = by("live")
  const focused = document.activeElement
  const focusedPart = focused?.closest("#live [id]")?.id
  const open = new Map([...live.querySelectorAll("details[id]")].map((part) => [part.id, part.open]))
  for (const part of content.querySelectorAll("details[id]")) part.open = open.get(part.id) ?? part.open
  for (const kept of live.querySelectorAll("[data-keep], .confirm[open]")) {
    content.querySelector(`#${CSS.escape(kept.id)}`)?.replaceWith(kept)
  }
  live.replaceChildren(...content.childNodes)
  colour()
  const part = focusedPart && by(focusedPart)
  if (!part) return
  const successor = focused.isConnected ? focused : (part.querySelector(":scope > summary") ?? part)
  successor.focus({ preventScroll: true })
}

/** Colours the lines of JSON messages, and lays out the ones that are open. */
function colour() {
  for (const line of document.querySelectorAll("summary.json")) line.replaceChildren(coloured(line.textContent))
  for (const message of document.querySelectorAll("article.message details[open]")) layOut(message)
}
function layOut(message) {
  const text = message.querySelector("pre.json")
  if (!text || text.dataset.pretty) return
  text.dataset.pretty = "yes"
  text.replaceChildren(coloured(pretty(text.textContent)))
}
document.addEventListener("toggle", ({ target }) => target.open && layOut(target), true)
colour()

/** Nothing is taken away from under a hand. */
const isInUse = () =>
  document.activeElement?.matches("#live input, #live select") ||
  by("live").querySelector(":active, .plot:hover, .plot:focus") ||
  !getSelection().isCollapsed

/** The share of the server's time that a page may take: one that is slow to make is asked for less often. */
const SHARE = 0.01
/** Milliseconds after which the server counts as silent. */
const TIMEOUT = 15_000
/** Milliseconds that the last page took to make. */
let cost = 0
let updatedAt = new Date()

/** A time in UTC, as those of past events and of the log. @param {Date} time */
const utc = (time) => time.toISOString().slice(0, 19).replace("T", " ")

/** Explains a response without the content of this page. @param {number} status @param {Document} received */
function causeOf(status, received) {
  if (!received.querySelector("header .brand")) return `a proxy responds in place of the server, with status ${status}`
  if (status === 401 || status === 403) return "the server no longer accepts your credentials"
  if (status === 404 || status === 410) return "what it shows was deleted"
  return `the server responds with status ${status}`
}

/** Loads the page again. Returns the cause of a failure. @returns {Promise<string | undefined>} */
async function refresh() {
  let response
  let received
  try {
    const signal = AbortSignal.timeout(TIMEOUT)
    response = await fetch(location.href, { headers: { accept: "text/html" }, cache: "no-store", signal })
    received = new DOMParser().parseFromString(await response.text(), "text/html")
  } catch {
    return "the server does not answer"
  }
  cost = Number(/dur=([\d.]+)/.exec(response.headers.get("server-timing"))?.[1] ?? 0)
  const content = received.getElementById("live")
  if (!content) return causeOf(response.status, received)
  if (isInUse()) return
  replace(content)
  updatedAt = new Date()
}

/** @param {string | undefined} cause */
function showFailure(cause) {
  const text = cause ? `This page is out of date: ${cause}. Last update: ${utc(updatedAt)} UTC.` : ""
  // Screen readers announce each change.
  if (by("outdated").textContent !== text) by("outdated").textContent = text
  document.body.classList.toggle("stale", Boolean(cause))
}

let failures = 0
async function run() {
  const seconds = Number(every.value)
  if (seconds > 0 && !document.hidden && !by("live").querySelector("[data-still]")) {
    const cause = await refresh()
    failures = cause ? failures + 1 : 0
    showFailure(cause)
  }
  const wait = Math.max((seconds || 1) * (1 + failures), cost / SHARE / 1000)
  clearTimeout(timer)
  timer = setTimeout(run, Math.min(30, wait) * 1000)
}
let timer = setTimeout(run, 1000)

every.addEventListener("change", () => {
  try {
    localStorage.setItem("every", every.value)
  } catch {
    // As above.
  }
  clearTimeout(timer)
  run()
})
document.addEventListener("visibilitychange", () => {
  clearTimeout(timer)
  if (!document.hidden) run()
})

// ---- Confirmations.

function cancel() {
  for (const question of document.querySelectorAll(".confirm[open]")) {
    question.open = false
    question.querySelector("summary").focus()
  }
}
document.addEventListener("keydown", ({ key }) => key === "Escape" && cancel())
document.addEventListener("click", ({ target }) => target.matches(".confirm .cancel") && cancel())

// ---- The feed, which is listened to while the tab is visible.

const MOST = 500
const feed = document.querySelector("[data-feed]")
let source = null

function listen() {
  if (document.hidden === (source === null)) return
  if (document.hidden) {
    source.close()
    source = null
    return
  }
  source = new EventSource(feed.dataset.feed)
  // A browser gives up for good after some failures, such as a proxy's 502.
  source.onerror = ({ target }) => target.readyState === EventSource.CLOSED && setTimeout(reopen, 3000, target)
  for (const kind of ["crash", "life"]) {
    source.addEventListener(kind, ({ data }) => {
      const [link, name, ...text] = data.split("\n")
      const row = document.createElement("p")
      row.className = `event ${kind}`
      const time = document.createElement("time")
      time.textContent = utc(new Date())
      const subject = document.createElement("a")
      subject.href = link
      subject.textContent = name
      row.append(time, subject, ` ${text.join(" ")}`)
      feed.prepend(row)
      for (const old of [...feed.querySelectorAll(".event")].slice(MOST)) old.remove()
    })
  }
}

function reopen(closed) {
  if (source !== closed) return
  source = null
  listen()
}

if (feed) {
  listen()
  document.addEventListener("visibilitychange", listen)
  by("kinds").addEventListener("change", ({ target }) => (feed.dataset.shown = target.value))
}
