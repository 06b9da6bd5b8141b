"use client"
import { useChat } from "@ai-sdk/react"
import { Fragment, useMemo } from "react"
import { answerTransport, isIncomplete, useAnswers } from "streamkeeper/answers/react"

export default function Page({ id }) {
  const transport = useMemo(() => answerTransport(id, { onlyChanges: true }), [id])
  const chat = useAnswers(transport, useChat({ id, transport }))
  const isBusy = chat.status === "submitted" || chat.status === "streaming"
  const last = chat.messages.at(-1)

  function submit(event) {
    event.preventDefault()
    chat.sendMessage({ text: event.target.text.value })
    event.target.reset()
  }

  if (!chat.isLoaded) return <p role="alert">{chat.error?.message}</p>
  return (
    <form onSubmit={submit}>
      {chat.messages.map((message) => (
        <Fragment key={message.id}>
          <p className={message.role}>{message.parts.map((part) => part.text)}</p>
          {isIncomplete(message) && !(isBusy && message === last) && (
            <small>{message.metadata?.finishReason === "refused" ? "The model refused this question." : "Incomplete"}</small>
          )}
        </Fragment>
      ))}
      <p role="status">{isBusy ? "Writing" : chat.ending && "Stopped"}</p>
      <p role="alert">{chat.error?.message}</p>
      <input name="text" aria-label="Your message" autoFocus required />
      <button>Send</button>
      <button type="button" onClick={chat.stop} disabled={!isBusy}>Stop</button>
      <button type="button" onClick={() => chat.regenerate()} disabled={!last}>
        {chat.error && last?.role === "user" ? "Retry" : "Regenerate"}
      </button>
    </form>
  )
}
