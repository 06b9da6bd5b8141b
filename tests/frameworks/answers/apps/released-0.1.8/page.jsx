"use client"
import { useChat } from "@ai-sdk/react"
import { DefaultChatTransport, generateId } from "ai"
import { Fragment, useEffect, useRef, useState } from "react"
import { resumableFetch, withUnsaved } from "streamkeeper/answers/client"

async function load(id, signal) {
  const response = await fetch(`/api/chat/${id}`, { signal })
  if (!response.ok) throw new Error(await response.text())
  return response.json()
}

const isPartial = ({ metadata, parts }) => metadata?.isPartial ?? parts.some(({ state }) => state === "streaming")

function Chat({ id, saved }) {
  const [resumable] = useState(() => resumableFetch(`/api/chat/${id}/stream`))
  const [isStopped, setStopped] = useState(false)
  const input = useRef()
  const asked = useRef([])
  // A browser may send a request twice. With the same key, the model is called once.
  // `seen` lists what is on the screen. An edit or a regeneration may remove only those messages.
  const body = () => ({ key: generateId(), seen: chat.messages.map(({ id }) => id) })
  const transport = new DefaultChatTransport({ fetch: resumable, body })
  const onFinish = ({ finishReason }) => setStopped(finishReason === "interrupted")
  const chat = useChat({ id, messages: saved, transport, onFinish })
  const isBusy = chat.status === "submitted" || chat.status === "streaming"

  async function catchUp(signal, { isNew }) {
    const history = await load(id, signal)
    // A question that has not reached the history returns to the input.
    const unsent = asked.current.splice(0).filter((question) => !history.some(({ id }) => id === question.id))
    if (unsent.length) input.current.value = [...unsent.map(({ text }) => text), input.current.value].join(" ").trim()
    chat.setMessages((shown) => (isNew ? history : withUnsaved(history, shown)))
    if (!isNew) return
    setStopped(false)
    // The user still needs to know about a question that was not sent, or was refused.
    if (!unsent.length && !chat.error?.statusCode) chat.clearError()
    if (history.at(-1)?.role === "user") chat.resumeStream({ headers: { "Shown-Messages": String(history.length) } })
  }
  useEffect(() => (isBusy ? undefined : resumable.watch(catchUp)), [isBusy])

  // `chat.stop` only leaves an answer. The next question replaces it, and the stop route ends it.
  async function ask(text) {
    await chat.stop()
    const id = generateId()
    asked.current.push({ id, text })
    chat.sendMessage({ id, parts: [{ type: "text", text }] })
  }
  const regenerate = () => chat.stop().then(() => chat.regenerate())
  async function stop() {
    const reply = await fetch(`/api/chat/${id}/stop?answer=${resumable.answer}`, { method: "POST" }).catch(() => undefined)
    if (!reply?.ok) alert("The answer could not be stopped. Try again.")
  }

  function submit(event) {
    event.preventDefault()
    ask(event.target.text.value)
    event.target.reset()
  }

  return (
    <form onSubmit={submit}>
      {chat.messages.map((message) => (
        <Fragment key={message.id}>
          <p className={message.role}>{message.parts.map((part) => part.text)}</p>
          {isPartial(message) && !(isBusy && message === chat.messages.at(-1)) && <small>Incomplete</small>}
        </Fragment>
      ))}
      <p role="status">{isBusy ? "Writing" : isStopped && "Stopped"}</p>
      <p role="alert">{chat.error?.message}</p>
      <input ref={input} name="text" aria-label="Your message" autoFocus required />
      <button>Send</button>
      <button type="button" onClick={stop} disabled={!isBusy}>Stop</button>
      <button type="button" onClick={regenerate} disabled={!chat.messages.length}>Regenerate</button>
    </form>
  )
}

export default function Page({ id }) {
  const [saved, setSaved] = useState()
  const [error, setError] = useState()
  useEffect(() => void load(id).then(setSaved, setError), [id])
  return saved ? <Chat id={id} saved={saved} /> : <p role="alert">{error?.message}</p>
}
