// The text that the user has typed, until the chat has stored it. It survives a reload of its tab.

import { useEffect, useState } from "react"

/** The next user of this tab must not see the text. The application sets this cookie. */
const user = /(?:^|; )user=([^;]*)/.exec(document.cookie)?.[1] ?? ""
const keyOf = (chatId) => `drafts ${user} ${chatId}`

/**
 * `text` is the next question. `asked` lists sent questions as `{ id, text }`. `edits` lists open
 * edits as `{ id, text, original, isSent }`. `hasHistory` tells a deleted chat from a new one.
 */
const EMPTY = { text: "", asked: [], edits: [], hasHistory: false }

export const textOf = (message) => message.parts.map((part) => part.text).join("")

function read(chatId) {
  try {
    const saved = { ...EMPTY, ...JSON.parse(sessionStorage.getItem(keyOf(chatId))) }
    // The request of an edit has ended with its page, so the editor opens again.
    return { ...saved, edits: saved.edits.map((edit) => ({ ...edit, isSent: false })) }
  } catch {
    return EMPTY
  }
}

function write(chatId, drafts) {
  try {
    if (drafts.text || drafts.asked.length || drafts.edits.length)
      sessionStorage.setItem(keyOf(chatId), JSON.stringify(drafts))
    else sessionStorage.removeItem(keyOf(chatId))
  } catch {
    // The storage is full or blocked. The text remains on the page.
  }
}

export const forgetDrafts = (chatId) => write(chatId, EMPTY)

/** The drafts without those that the chat has stored, or the same object if there are none. */
function withoutStored(drafts, { messages, reply, connection }) {
  const hasHistory = messages.length > 0 || reply !== undefined
  if (!hasHistory) return drafts.hasHistory && connection === "live" ? EMPTY : drafts
  const stored = (id) => messages.find((message) => message.id === id)
  const isSaved = ({ id, text, original, isSent }) =>
    (isSent || text.trim() !== original.trim()) && stored(id) && textOf(stored(id)) === text.trim()
  const asked = drafts.asked.filter(({ id }) => !stored(id))
  const edits = drafts.edits.filter((edit) => !isSaved(edit))
  const isSame = asked.length === drafts.asked.length && edits.length === drafts.edits.length
  return isSame && drafts.hasHistory ? drafts : { ...drafts, asked, edits, hasHistory }
}

/** @param stored the state of the chat's transport */
export function useDrafts(chatId, stored) {
  const [drafts, setDrafts] = useState(() => read(chatId))
  useEffect(() => setDrafts((old) => withoutStored(old, stored)), [stored])
  useEffect(() => write(chatId, drafts), [chatId, drafts])

  const put = (list, id, item) =>
    setDrafts((old) => {
      const at = old[list].findIndex((other) => other.id === id)
      const items = item ? [{ ...item, id }] : []
      return { ...old, [list]: old[list].toSpliced(at < 0 ? Infinity : at, 1, ...items) }
    })
  return {
    ...drafts,
    setText: (text) => setDrafts((old) => ({ ...old, text })),
    /** These two remove the entry if they receive only its id. */
    setAsked: (id, question) => put("asked", id, question),
    setEdit: (id, edit) => put("edits", id, edit),
  }
}
