// The looks of the chat: what is shown where, the buttons, the strip of events. The streams are read by `chat.js`.

import { Answer } from "./answer.js"
import { followChat, post } from "./chat.js"

const by = (id) => document.getElementById(id)
let chat = location.pathname.startsWith("/chats/") ? location.pathname.slice(1) : null
let current = null // The path of the answer that is shown last.
let answer = null // The same answer on the page.
/** Whether this page is the second reader inside another one. It only reads. */
const isSecond = new URLSearchParams(location.search).has("reader")
document.body.classList.toggle("reader", isSecond)
by("script").hidden = document.body.dataset.model !== "script"

function element(name, className, text = "") {
  const made = document.createElement(name)
  made.className = className
  made.textContent = text
  return made
}

function event(text, kind = "") {
  const item = element("li", kind)
  item.append(element("time", "", new Date().toLocaleTimeString("en-GB")), text)
  by("events").append(item)
  while (by("events").childElementCount > 100) by("events").firstElementChild.remove()
  by("strip").scrollTop = by("strip").scrollHeight
}

/** Adds to the chat, whose end stays in sight if it was there. */
function show(change) {
  const below = () => by("chat").getBoundingClientRect().bottom - (isSecond ? innerHeight : by("controls").getBoundingClientRect().top)
  const wasInSight = below() < 120
  change()
  if (wasInSight && below() > -24) scrollBy(0, below() + 24)
}

function bubble(role, text) {
  by("welcome").hidden = true
  const made = element("article", role)
  const words = element("p", "words", text)
  made.append(words)
  show(() => by("chat").append(made))
  return words
}

let connected = null
function report(what, bytes) {
  if (what === connected) return
  const begin = connected === null ? "connected" : `connected again, continues at byte ${bytes}`
  event(what === "connected" ? begin : "disconnected, tries again", what)
  if (what === "disconnected" && isWriting && !isSecond) answer.mark("connection lost, continued here")
  connected = what
}

let isWriting = false
function writes(yes) {
  isWriting = yes
  for (const id of ["stop", "stop-hint"]) by(id).hidden = !yes
  by("questions").hidden = yes
  by("crash").disabled = !yes
  by("replay").disabled = yes
}

function assistant(turn) {
  const words = bubble("assistant", "")
  current = turn.stream
  answer = new Answer(turn.stream, words)
  const shown = answer
  words.after(element("p", "by", turn.model))
  words.classList.add("writing")
  writes(true)
  return {
    add(text, bytes) {
      show(() => shown.add(text))
      by("bytes").textContent = bytes
    },
    end() {
      words.classList.remove("writing")
      writes(false)
      event("the answer is complete")
    },
  }
}

/** Shows the chat a second time, over connections of its own. They are closed while the tab is hidden. */
function showSecond() {
  by("second").hidden = false
  by("reader").src = document.hidden ? "about:blank" : `/${chat}?reader`
}

function begin() {
  followChat(chat, { user: (text) => bubble("user", text), assistant, report })
  if (isSecond) return
  showSecond()
  document.addEventListener("visibilitychange", showSecond)
}

// The second half of a double click would ask again, or hit Stop, which appears in the place of Send.
function ignoreSecondClick(click) {
  if (click.detail < 2) return
  click.preventDefault()
  click.stopPropagation()
}
for (const id of ["form", "questions"]) by(id).addEventListener("click", ignoreSecondClick, { capture: true })

/** Runs the action of a button and reports a failure. */
const act = (id, name, action) =>
  by(id).addEventListener(name, async (happened) => {
    happened.preventDefault()
    try {
      await action(happened)
    } catch (error) {
      event(error.message, "disconnected")
    }
  })

async function ask(text) {
  if (!text) return
  if (!chat) {
    chat = (await post("/chats")).chat
    history.replaceState(null, "", `/${chat}`)
    begin()
  }
  await post(`/${chat}/say`, text)
}

act("form", "submit", async () => {
  await ask(by("text").value.trim())
  by("text").value = ""
})
act("questions", "click", ({ target }) => target.matches("button") && ask(target.textContent))
act("again", "click", showSecond)
by("text").addEventListener("keydown", (pressed) => {
  // Safari reports the Enter that confirms an input method's text only by this code.
  const isComposing = pressed.isComposing || pressed.keyCode === 229
  if (pressed.key === "Enter" && !pressed.shiftKey && !isComposing) {
    pressed.preventDefault()
    by("form").requestSubmit()
  }
})

act("stop", "click", async () => {
  await post(`/${current}/stop`)
  event("stopped for all readers")
})

act("crash", "click", async () => {
  answer.mark("crashed and restarted here")
  for (const what of await post(`/${current}/crash`)) event(what, "crash")
})

// A browser has no button for it, so the page cuts its own lines.
const load = window.fetch
const open = new Set()
let offline = false
window.fetch = (url, options) => {
  if (!url.includes("live=")) return load(url, options)
  if (offline) return Promise.reject(new TypeError("offline"))
  const line = new AbortController()
  open.add(line)
  options.signal.addEventListener("abort", () => open.delete(line))
  return load(url, { ...options, signal: AbortSignal.any([line.signal, options.signal]) })
}
act("offline", "click", async () => {
  offline = !offline
  by("offline").setAttribute("aria-pressed", String(offline))
  by("offline").textContent = offline ? "Go online" : "Go offline"
  if (!offline) return
  for (const line of open) line.abort()
  open.clear()
})

/** Types an answer again, from its beginning, at the chosen speed. */
act("replay", "click", async () => {
  const response = await fetch(`/v1/stream/${current}?offset=-1`)
  const text = await response.text()
  const speed = Number(by("speed").value)
  event(`replays ${current} at ${speed}×`)
  answer.clear()
  for (const [part] of text.matchAll(/\S+\s*/g)) {
    show(() => answer.add(part))
    await new Promise((resolve) => setTimeout(resolve, 120 / speed))
  }
})

if (chat) begin()
