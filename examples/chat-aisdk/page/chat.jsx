import { useChat } from "@ai-sdk/react"
import { lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen } from "ai"
import { useEffect, useMemo, useRef, useState } from "react"
import { chatTransport, useFollow } from "streamkeeper/chats/react"
import { api, chatUrl } from "./api.js"
import { Message, TextForm } from "./message.jsx"

const SUGGESTIONS = [
  "What happens if I reload?",
  "Email the launch notes to the team",
  "Think before you answer",
  "Show me a failed answer",
]
const CONNECTIONS = {
  connecting: "Connecting…",
  live: "Live",
  reconnecting: "Reconnecting…",
  paused: "Paused",
  refused: "No access",
}

export function Chat({ id, title, onChange, onMenu }) {
  // These two lines are all that differs from a plain `useChat`.
  const transport = useMemo(() => chatTransport(chatUrl(id)), [id])
  const chat = useFollow(transport, useChat({ id, transport, sendAutomaticallyWhen }))

  const { messages, status, connection, ending } = chat
  const isBusy = status === "submitted" || status === "streaming"
  useEffect(() => void onChange(), [onChange, status, connection, messages.length])

  const [removalError, setRemovalError] = useState()
  function remove(message) {
    if (!confirm("Erase this message on all devices?")) return
    api("DELETE", `${chatUrl(id)}/messages/${encodeURIComponent(message.id)}`).then(
      onChange,
      setRemovalError,
    )
  }

  const scroller = useRef()
  function ask(text) {
    // In a reversed column, 0 is the end.
    scroller.current.scrollTop = 0
    chat.sendMessage({ text })
  }
  // Stop takes the place of Send, so it would receive the second half of a double click.
  const stop = ({ detail }) => detail < 2 && chat.stop()
  // A continuation keeps the results of tools. A regeneration would call them again.
  const retry = () =>
    messages.at(-1).parts.some((part) => part.toolCallId) ? chat.sendMessage() : chat.regenerate()
  const canRetry = !isBusy && messages.length > 0 && chat.error?.code !== "stale"

  // After a reload, the list may not reach back to this chat.
  const firstText = messages
    .find(({ role }) => role === "user")
    ?.parts.find(({ text }) => text)?.text

  return (
    <main>
      <header>
        <button className="menu" onClick={onMenu}>
          Chats
        </button>
        <h1>{title || firstText || "New chat"}</h1>
        <span role="status" className={`connection ${connection}`}>
          {CONNECTIONS[connection]}
        </span>
      </header>
      <div className="scroller" ref={scroller}>
        <div role="log" aria-busy={isBusy}>
          {!messages.length && connection === "live" && <Welcome onAsk={ask} />}
          {messages.map((message) => (
            <Message
              key={message.id}
              message={message}
              chat={chat}
              isBusy={isBusy}
              onRemove={() => remove(message)}
            />
          ))}
          {isBusy && (
            <p className="writing">
              {connection === "reconnecting" ? "Waiting for the server…" : "Writing…"}
            </p>
          )}
          {ending === "stopped" && <p className="notice">Stopped</p>}
          <Failure
            error={chat.error}
            action={canRetry ? "Try again" : "Dismiss"}
            onAction={canRetry ? retry : chat.clearError}
          />
          <Failure error={removalError} action="Dismiss" onAction={() => setRemovalError()} />
        </div>
      </div>
      <TextForm label="Your message" isBusy={isBusy} onSubmit={ask}>
        {isBusy && (
          <button type="button" onClick={stop}>
            Stop
          </button>
        )}
        {!isBusy && <button className="primary">Send</button>}
      </TextForm>
    </main>
  )
}

function Welcome({ onAsk }) {
  return (
    <section className="welcome">
      <h2>How can I help?</h2>
      <p>Open this address in a second window. Both show the same chat, word by word.</p>
      {SUGGESTIONS.map((text) => (
        <button key={text} onClick={() => onAsk(text)}>
          {text}
        </button>
      ))}
    </section>
  )
}

function Failure({ error, action, onAction }) {
  if (!error) return null
  return (
    <p role="alert" className="notice failed">
      {error.message} <button onClick={onAction}>{action}</button>
    </p>
  )
}
