import { useChat } from "@ai-sdk/react"
import {
  generateId,
  lastAssistantMessageIsCompleteWithApprovalResponses as sendAutomaticallyWhen,
} from "ai"
import { useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react"
import { chatTransport, useFollow } from "streamkeeper/chats/react"
import { api, chatUrl } from "./api.js"
import { fetchOf, useDrafts } from "./drafts.js"
import { TextForm } from "./forms.jsx"
import { questionOf } from "./message.jsx"
import { Turns, unlist } from "./turns.jsx"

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

export function Chat({ id, title, isCovered, onChange, onMenu }) {
  // These two lines are all that differs from a plain `useChat`.
  const transport = useMemo(() => chatTransport(chatUrl(id), { fetch: fetchOf(id) }), [id])
  const chat = useFollow(transport, useChat({ id, transport, sendAutomaticallyWhen }))

  // Unlike `chat`, this state contains only what the server has stored.
  const stored = useSyncExternalStore(transport.subscribe, transport.getState)
  const drafts = useDrafts(id, stored)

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
  function remove(messageId) {
    if (!confirm("Erase this message on all devices?")) return
    api("DELETE", `${chatUrl(id)}/messages/${encodeURIComponent(messageId)}`).then(
      onChange,
      setRemovalError,
    )
  }

  const scroller = useRef()
  /** With its first id, a question that is sent again is stored only once. */
  function ask(text, id = generateId()) {
    // In a reversed column, 0 is the end.
    scroller.current.scrollTop = 0
    drafts.setAsked(id, { text })
    unlist(chat, id)
    chat.sendMessage({ id, parts: [{ type: "text", text }] })
  }

  const input = useRef()
  /** Most buttons of the log vanish when they are used. A touch must not open the keyboard. */
  function keepFocus({ target, detail }) {
    if (target.closest("button")) (detail ? scroller : input).current.focus({ preventScroll: true })
  }

  const [isStopping, setStopping] = useState(false)
  /** Send and Stop are one button, so that it keeps the focus. */
  function sendOrStop(event) {
    const isSecondClick = event.detail > 1
    if (isBusy || isSecondClick) event.preventDefault()
    if (!isBusy || isSecondClick) return
    setStopping(true)
    chat.stop().then(() => setStopping(false))
  }
  const activity = connection === "reconnecting" ? "Waiting for the server…" : "Writing…"

  const last = messages.at(-1)
  const isUnanswered = last?.role === "user"
  // A regeneration without output leaves the old answers, which its ending does not describe.
  const isNewest = isUnanswered || (last !== undefined && last.id === chat.reply)
  const retry = !isBusy && isNewest && chat.error?.code !== "stale" && retryOf(chat)
  const isUnfinished =
    retry && ending === "done" && !chat.error && last.id === stored.messages.at(-1)?.id

  // After a reload, the list may not reach back to this chat.
  const firstText = messages
    .find(({ role }) => role === "user")
    ?.parts.find(({ text }) => text)?.text

  return (
    <main inert={isCovered} onKeyDownCapture={ignoreHeldEnter}>
      <header>
        <button className="menu" onClick={onMenu}>
          Chats
        </button>
        <h1>{title || firstText || "New chat"}</h1>
        <span role="status" className={`connection ${connection}`}>
          {CONNECTIONS[connection]}
        </span>
      </header>
      <div className="scroller" ref={scroller} tabIndex={-1} onClickCapture={keepFocus}>
        <div role="log" aria-busy={isBusy}>
          {!messages.length && !drafts.asked.length && connection === "live" && (
            <Welcome onAsk={ask} />
          )}
          <Turns
            chat={chat}
            stored={stored}
            drafts={drafts}
            isBusy={isBusy}
            onAsk={ask}
            onRemove={remove}
            onEditorClose={() => input.current.focus()}
          />
          {isBusy && <p className="writing">{isStopping ? "Stopping…" : activity}</p>}
          {ending === "stopped" && isNewest && <p className="notice">Stopped</p>}
          {isUnfinished && (
            <p className="notice">
              {isUnanswered ? "This question has no answer." : "The answer is not finished."}{" "}
              <button onClick={retry}>Try again</button>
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
        text={drafts.text}
        inputRef={input}
        isBusy={isBusy}
        onChange={drafts.setText}
        onSubmit={(text) => {
          drafts.setText("")
          ask(text)
        }}
      >
        <button className={isBusy ? "" : "primary"} onClick={sendOrStop}>
          {isBusy ? "Stop" : "Send"}
        </button>
      </TextForm>
    </main>
  )
}

/** Enter moves the focus or changes its button, so a held key would also confirm the next step. */
function ignoreHeldEnter(event) {
  if (event.key !== "Enter" || !event.repeat || event.shiftKey) return
  event.preventDefault()
  event.stopPropagation()
}

/** The function that repeats the last turn, unless that turn has succeeded or cannot be repeated. */
function retryOf({ messages, ending, sendMessage, regenerate }) {
  const last = messages.at(-1)
  if (last.role === "user") return () => regenerate()
  const calls = last.parts.filter((part) => part.toolCallId)
  const isAny = (state) => calls.some((call) => call.state === state)
  const isUnfinished = isAny("approval-responded") || (calls.length && last.metadata?.isPartial)
  if (ending === "done" && (!isUnfinished || isAny("approval-requested"))) return null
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
