// The messages of a chat, with this tab's open edits and the text that it could not send.

import { useEffect } from "react"
import { textOf } from "./drafts.js"
import { Editor } from "./forms.jsx"
import { Message, Unsent } from "./message.jsx"

export const unlist = (chat, id) => chat.setMessages((list) => list.filter((it) => it.id !== id))

export function Turns({ chat, stored, drafts, isBusy, onAsk, onRemove, onEditorClose }) {
  const { messages } = chat
  const storedIds = new Set(stored.messages.map(({ id }) => id))
  const sendingId = chat.status === "submitted" && !chat.error ? messages.at(-1)?.id : undefined
  const unsent = drafts.asked.filter(({ id }) => !storedIds.has(id) && id !== sendingId)

  // The transport lists a refused edit after the stored messages, with a new id.
  const refusedEdits = messages.filter(
    ({ id, role }) =>
      role === "user" && !storedIds.has(id) && !drafts.asked.some((it) => it.id === id),
  )
  // It refuses the retry of an edit if the chat has changed since. The editor then asks again.
  const staleId = chat.error?.code === "stale" ? refusedEdits.at(-1)?.id : undefined
  useEffect(() => void (staleId && unlist(chat, staleId)), [staleId])
  const shows = (message, edit) =>
    edit.isSent &&
    (message.id === edit.id || refusedEdits.includes(message)) &&
    textOf(message) === edit.text.trim()
  const openEdits = drafts.edits.filter((edit) => !messages.some((message) => shows(message, edit)))

  function discard(id) {
    const message = messages.find((it) => it.id === id)
    if (message && message === messages.at(-1)) chat.clearError()
    for (const edit of drafts.edits) if (message && shows(message, edit)) drafts.setEdit(edit.id)
    drafts.setAsked(id)
    unlist(chat, id)
  }

  // Unsent text ends with its draft, for example when the chat is deleted.
  const lapsed = refusedEdits.findLast((it) => !drafts.edits.some((edit) => shows(it, edit)))
  const lapsedId = isBusy ? undefined : lapsed?.id
  useEffect(() => void (lapsedId && discard(lapsedId)), [lapsedId])

  function editorOf(edit, question) {
    function close(rest) {
      onEditorClose()
      drafts.setEdit(edit.id, rest)
    }
    function save(text) {
      close(question && { ...edit, isSent: true })
      if (question) chat.sendMessage({ text, messageId: edit.id })
      else onAsk(text)
    }
    return (
      <Editor
        key={edit.id}
        edit={edit}
        question={question}
        chat={chat}
        isBusy={isBusy}
        onChange={(text) => drafts.setEdit(edit.id, { ...edit, text, isSent: false })}
        onSave={save}
        onCancel={() => close()}
      />
    )
  }

  function rowOf(message) {
    const { id } = message
    const edit = openEdits.find((it) => it.id === id)
    if (edit) return editorOf(edit, message)
    if (unsent.some((it) => it.id === id)) return null
    if (refusedEdits.includes(message) && id !== sendingId)
      return (
        <Unsent key={id} label="Edit not sent" text={textOf(message)} onErase={() => discard(id)} />
      )
    return (
      <Message
        key={id}
        message={message}
        chat={chat}
        isBusy={isBusy}
        running={stored.ending ? undefined : stored.messages.at(-1)}
        onEdit={(original) => {
          const refused = drafts.edits.find((it) => it.id === id)
          drafts.setEdit(id, { text: refused?.text ?? original, original })
        }}
        onRemove={() => onRemove(id)}
      />
    )
  }

  return (
    <>
      {messages.map(rowOf)}
      {openEdits.map((edit) => !messages.some(({ id }) => id === edit.id) && editorOf(edit))}
      {unsent.map(({ id, text }) => (
        <Unsent
          key={id}
          label="Not sent"
          text={text}
          onSend={isBusy ? undefined : () => onAsk(text, id)}
          onErase={() => discard(id)}
        />
      ))}
    </>
  )
}
