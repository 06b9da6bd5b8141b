import { useChat } from "@ai-sdk/react"
import { lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen } from "ai"
import { useEffect, useMemo, useRef, useState } from "react"
import { chatTransport, useFollow } from "streamkeeper/chats/react"
import { api, chatUrl } from "./api.js"
import { Message, TextForm, ignoreSecondClick, questionOf } from "./message.jsx"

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

/** The unsent text of each chat that this tab has shown. */
const drafts = new Map()

export function Chat({ id, title, onChange, onMenu }) {
  // These two lines are all that differs from a plain `useChat`.
  const transport = useMemo(() => chatTransport(chatUrl(id)), [id])
  const chat = useFollow(transport, useChat({ id, transport, sendAutomaticallyWhen }))

  const { messages, status, connection, ending } = chat
  const isBusy = status === "submitted" || status === "streaming"
  useEffect(() => void onChange(), [onChange, status, connection, messages.length])
  // After an outage, a new chat may be listed only after its answer has ended.
  const isUnlisted = title === undefined && ending !== undefined
  useEffect(() => {
    const timer = isUnlisted && setTimeout(onChange, 2000)
    return () => clearTimeout(timer)
  }, [onChange, isUnlisted, connection])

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

  const [isStopping, setStopping] = useState(false)
  function stop({ detail }) {
    // Stop takes the place of Send, so it would receive the second half of a double click.
    if (detail > 1) return
    setStopping(true)
    chat.stop().then(() => setStopping(false))
  }
  const activity = connection === "reconnecting" ? "Waiting for the server…" : "Writing…"

  const last = messages.at(-1)
  const isUnanswered = last?.role === "user"
  // A regeneration without output leaves the old answers, which its ending does not describe.
  const isNewest = isUnanswered || (last !== undefined && last.id === chat.reply)
  const retry = !isBusy && isNewest && chat.error?.code !== "stale" && retryOf(chat)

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
          {isBusy && <p className="writing">{isStopping ? "Stopping…" : activity}</p>}
          {ending === "stopped" && isNewest && <p className="notice">Stopped</p>}
          {ending === "done" && isUnanswered && !chat.error && (
            <p className="notice">
              This question has no answer. <button onClick={retry}>Try again</button>
            </p>
          )}
          <Failure
            error={chat.error}
            action={retry ? "Try again" : "Dismiss"}
            onAction={retry || chat.clearError}
          />
          <Failure error={removalError} action="Dismiss" onAction={() => setRemovalError()} />
        </div>
      </div>
      <TextForm
        label="Your message"
        text={drafts.get(id) ?? ""}
        isBusy={isBusy}
        onChange={(text) => drafts.set(id, text)}
        onSubmit={ask}
      >
        {isBusy && (
          <button type="button" onClick={stop}>
            Stop
          </button>
        )}
        {!isBusy && (
          <button className="primary" onClick={ignoreSecondClick}>
            Send
          </button>
        )}
      </TextForm>
    </main>
  )
}

/** The function that repeats the last turn, unless that turn has succeeded or cannot be repeated. */
function retryOf({ messages, ending, sendMessage, regenerate }) {
  const last = messages.at(-1)
  if (last.role === "user") return () => regenerate()
  const calls = last.parts.filter((part) => part.toolCallId)
  if (ending === "done" && !calls.some(({ state }) => state === "approval-responded")) return null
  // A continuation keeps the results of tools. A regeneration would call them again.
  if (calls.length) return () => sendMessage()
  return questionOf(messages, last) && (() => regenerate())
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
