// Keeps a page of the observer fresh while its tab is visible.

import "./chart.js"
import "./offsets.js"
import { coloured, pretty } from "./json.js"
import { replace } from "./replace.js"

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
const isInUse = () => by("live").querySelector("input:focus, .plot:hover, .plot:focus") || !getSelection().isCollapsed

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
  if (status === 401 || status === 403) return "the server no longer accepts your credentials. Reload to sign in"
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
  // A click would be lost if its target were replaced between press and release.
  if (by("live").querySelector(":active") && Date.now() - updatedAt < TIMEOUT) return
  showHold(Boolean(isInUse()))
  if (isInUse()) return
  replace(by("live"), content)
  colour()
  updatedAt = new Date()
}

/** Says that the page does not change while it is in use. @param {boolean} isHeld */
function showHold(isHeld) {
  const text = `Paused while you use a chart, a field or selected text. Last update: ${utc(updatedAt)} UTC.`
  // Screen readers announce each change.
  if (isHeld && by("held").hidden) by("held").querySelector("span").textContent = text
  by("held").hidden = !isHeld
}

/** @param {string | undefined} cause */
function showFailure(cause) {
  const text = cause ? `This page is out of date: ${cause}. Last update: ${utc(updatedAt)} UTC.` : ""
  // Screen readers announce each change.
  if (by("outdated").textContent !== text) by("outdated").textContent = text
  document.body.classList.toggle("stale", Boolean(cause))
  if (cause) showHold(false)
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
by("held").querySelector("button").addEventListener("click", () => {
  document.activeElement.blur()
  getSelection().removeAllRanges()
  showHold(false)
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
