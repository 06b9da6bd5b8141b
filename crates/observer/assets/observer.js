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
  const focused = document.activeElement?.closest("#live [id]")?.id
  const open = new Map([...live.querySelectorAll("details[id]")].map((part) => [part.id, part.open]))
  for (const part of content.querySelectorAll("details[id]")) part.open = open.get(part.id) ?? part.open
  for (const kept of live.querySelectorAll("[data-keep]")) content.querySelector(`#${kept.id}`)?.replaceWith(kept)
  live.replaceChildren(...content.childNodes)
  colour()
  const part = focused && by(focused)
  if (part) (part.querySelector(":scope > summary") ?? part).focus({ preventScroll: true })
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

const isBusy = () =>
  document.hidden ||
  by("live").querySelector("[data-still]") ||
  // Nothing is taken away from under a hand.
  document.activeElement?.matches("#live input, #live select") ||
  by("live").querySelector(".confirm[open], .plot:hover, .plot:focus") ||
  !getSelection().isCollapsed

/** The share of the server's time that a page may take: one that is slow to make is asked for less often. */
const SHARE = 0.01
/** Milliseconds that the last page took to make. */
let cost = 0

async function refresh() {
  const response = await fetch(location.href, { headers: { accept: "text/html" }, cache: "no-store" })
  cost = Number(/dur=([\d.]+)/.exec(response.headers.get("server-timing"))?.[1] ?? 0)
  const content = new DOMParser().parseFromString(await response.text(), "text/html").getElementById("live")
  if (content && !isBusy()) replace(content)
}

let failures = 0
async function run() {
  const seconds = Number(every.value)
  if (seconds > 0 && !isBusy()) {
    try {
      await refresh()
      failures = 0
    } catch {
      failures++
    }
    document.body.classList.toggle("stale", failures > 0)
  }
  const wait = Math.max((seconds || 1) * (1 + failures), cost / SHARE / 1000)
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
      // In UTC, as the times of past events and of the log.
      time.textContent = new Date().toISOString().slice(0, 19).replace("T", " ")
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
