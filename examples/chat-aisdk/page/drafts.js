// The text that the user has typed, until the chat has stored it. It survives a reload of its tab.

import { useEffect, useSyncExternalStore } from "react"
import { hasUserChanged, reloadForNewUser, user } from "./user.js"

/**
 * `text` is the next question. `asked` lists sent questions as `{ id, text }`. `edits` lists open
 * edits as `{ id, text, original, isSent }`. `hasHistory` tells a deleted chat from a new one.
 */
const EMPTY = { text: "", asked: [], edits: [], hasHistory: false }

export const textOf = (message) => message.parts.map((part) => part.text).join("")
const isTouched = ({ text, original }) => text.trim() !== original?.trim()

const keyOf = (chatId) => `drafts ${user} ${chatId}`

function load(chatId) {
  try {
    return { ...EMPTY, ...(user && JSON.parse(sessionStorage.getItem(keyOf(chatId)))) }
  } catch {
    return EMPTY
  }
}

function save(chatId, drafts) {
  const edits = drafts.edits.filter(isTouched)
  try {
    if (user && (drafts.text || drafts.asked.length || edits.length))
      sessionStorage.setItem(keyOf(chatId), JSON.stringify({ ...drafts, edits }))
    else sessionStorage.removeItem(keyOf(chatId))
  } catch {
    // The storage is full or blocked. The text remains on the page.
  }
}

/** Drafts are not the state of a component, because a response may come after its chat is closed. */
const byChat = new Map()
const listeners = new Set()

function subscribe(listener) {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

function read(chatId) {
  if (hasUserChanged()) return EMPTY
  if (!byChat.has(chatId)) byChat.set(chatId, load(chatId))
  return byChat.get(chatId)
}

function update(chatId, change) {
  if (reloadForNewUser()) return
  const old = read(chatId)
  const drafts = change(old)
  if (drafts === old) return
  byChat.set(chatId, drafts)
  save(chatId, drafts)
  for (const listener of listeners) listener()
}

export const forgetDrafts = (chatId) => update(chatId, () => EMPTY)

/** The drafts without those that are among these stored messages. */
function withoutStored(drafts, messages) {
  const stored = (id) => messages.find((message) => message.id === id)
  const isSaved = (edit) =>
    (edit.isSent || isTouched(edit)) &&
    stored(edit.id) &&
    textOf(stored(edit.id)) === edit.text.trim()
  return {
    ...drafts,
    asked: drafts.asked.filter(({ id }) => !stored(id)),
    edits: drafts.edits.filter((edit) => !isSaved(edit)),
  }
}

/** The drafts that remain in this state of the chat, or the same object if all do. */
function remaining(drafts, { messages, reply, connection }) {
  const hasHistory = messages.length > 0 || reply !== undefined
  if (!hasHistory) return drafts.hasHistory && connection === "live" ? EMPTY : drafts
  // A question that is gone may have been erased. Only text that the user has changed remains.
  const edits = drafts.edits.flatMap((edit) => {
    if (messages.some(({ id }) => id === edit.id)) return edit
    return isTouched(edit) ? { ...edit, original: undefined } : []
  })
  const rest = withoutStored({ ...drafts, edits, hasHistory }, messages)
  return JSON.stringify(rest) === JSON.stringify(drafts) ? drafts : rest
}

/**
 * The `fetch` of a chat's transport. It forgets the draft of a question that the route accepts,
 * because the tab may never see that message: the user can leave, and erase it elsewhere.
 */
export const fetchOf = (chatId) => async (url, init) => {
  if (init.method !== "POST") return fetch(url, init)
  if (reloadForNewUser()) throw new Error("The user has changed.")
  const response = await fetch(url, init)
  const { message } = JSON.parse(init.body)
  if (response.status === 202 && message) update(chatId, (old) => withoutStored(old, [message]))
  return response
}

/** @param stored the state of the chat's transport */
export function useDrafts(chatId, stored) {
  const drafts = useSyncExternalStore(subscribe, () => read(chatId))
  useEffect(() => update(chatId, (old) => remaining(old, stored)), [chatId, stored])
  // Without the cookie, nothing shows who opens this chat next.
  useEffect(() => () => void (user || forgetDrafts(chatId)), [chatId])

  const put = (list, id, item) =>
    update(chatId, (old) => {
      const at = old[list].findIndex((other) => other.id === id)
      const items = item ? [{ ...item, id }] : []
      return { ...old, [list]: old[list].toSpliced(at < 0 ? Infinity : at, 1, ...items) }
    })
  return {
    ...drafts,
    setText: (text) => update(chatId, (old) => ({ ...old, text })),
    /** These two remove the entry if they receive only its id. */
    setAsked: (id, question) => put("asked", id, question),
    setEdit: (id, edit) => put("edits", id, edit),
  }
}
