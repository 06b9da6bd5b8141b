import { getToolName, isToolUIPart } from "ai"
import { useState } from "react"

const CALL_STATES = {
  "approval-requested": "Needs your approval",
  "output-available": "Done",
  "output-denied": "Denied",
  "output-error": "Failed",
}

const stateOf = ({ state, approval }) =>
  CALL_STATES[state] ?? (approval?.approved === false ? "Denying…" : "Working…")

const show = (value) => (typeof value === "string" ? value : JSON.stringify(value))

/** A button that takes the place of another would receive the second half of a double click. */
export const ignoreSecondClick = (event) => event.detail > 1 && event.preventDefault()

/** Why an answer is not complete. `markEnding` writes this metadata. */
function noticeOf(metadata) {
  // Chats that an earlier version of this example has stored have `isFinished`.
  if (!metadata?.isPartial && metadata?.isFinished !== false) return undefined
  if (metadata.finishReason === "refused") return "Refused. Later answers ignore this question."
  // The metadata of a stopped answer equals that of an answer whose worker has died.
  return "Incomplete"
}

/** Whether more follows a question than its own answer. A new answer to it removes all that. */
function hasLaterTurns(messages, question) {
  const later = messages.slice(messages.indexOf(question) + 1)
  return later.length > 1 || later[0]?.role === "user"
}

/** The question of an answer, unless it is erased. The SDK would then take an earlier one. */
export function questionOf(messages, answer) {
  const before = messages[messages.indexOf(answer) - 1]
  return answer.role === "assistant" && before?.role === "user" ? before : undefined
}

export function Message({ message, chat, isBusy, onRemove }) {
  const { id, role, parts, metadata } = message
  const [isEditing, setEditing] = useState(false)
  if (isEditing)
    return (
      <Editor message={message} chat={chat} isBusy={isBusy} onClose={() => setEditing(false)} />
    )

  // The chat itself shows the state of its newest run.
  const isExplained = id === chat.reply && (isBusy || chat.ending === "stopped")
  const notice = !(isExplained && message === chat.messages.at(-1)) && noticeOf(metadata)

  const question = questionOf(chat.messages, message)
  function regenerate() {
    const warning = "Regenerating removes all later questions and answers, on all devices."
    if (!hasLaterTurns(chat.messages, question) || confirm(warning))
      chat.regenerate({ messageId: id })
  }

  return (
    <article className={role}>
      {parts.map((part, index) => (
        <Part key={index} part={part} onAnswer={chat.addToolApprovalResponse} />
      ))}
      {notice && <p className="notice">{notice}</p>}
      <footer inert={isBusy}>
        {role === "user" && (
          <button className="quiet" onClick={() => setEditing(true)}>
            Edit
          </button>
        )}
        {question && (
          <button className="quiet" onClick={regenerate}>
            Regenerate
          </button>
        )}
        <button className="quiet" onClick={onRemove}>
          Erase
        </button>
      </footer>
    </article>
  )
}

function Editor({ message, chat, isBusy, onClose }) {
  const stored = message.parts.map((part) => part.text).join("")
  const [original] = useState(stored)
  function save(text) {
    onClose()
    chat.sendMessage({ text, messageId: message.id })
  }
  return (
    <>
      <TextForm label="Edited message" text={original} isBusy={isBusy} onSubmit={save}>
        <button type="button" onClick={onClose}>
          Cancel
        </button>
        <button className="primary" disabled={isBusy} onClick={ignoreSecondClick}>
          Save
        </button>
      </TextForm>
      {stored !== original && (
        <p className="notice">Saving replaces an edit from another window: “{stored}”</p>
      )}
      {hasLaterTurns(chat.messages, message) && (
        <p className="notice">Saving removes all later questions and answers.</p>
      )}
    </>
  )
}

function Part({ part, onAnswer }) {
  if (isToolUIPart(part)) return <Call call={part} onAnswer={onAnswer} />
  if (part.type === "text") return <p>{part.text}</p>
  // Encrypted reasoning has no text.
  if (part.type !== "reasoning" || !part.text) return null
  return (
    <details className="reasoning">
      <summary>{part.state === "streaming" ? "Thinking…" : "Reasoning"}</summary>
      {part.text}
    </details>
  )
}

function Call({ call, onAnswer }) {
  const rows = Object.entries({ ...call.input, result: call.output, error: call.errorText }).filter(
    ([, value]) => value !== undefined,
  )
  return (
    <section className={`call ${call.state}`}>
      <h2>
        {getToolName(call)} <span>{stateOf(call)}</span>
      </h2>
      <dl>
        {rows.map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{show(value)}</dd>
          </div>
        ))}
      </dl>
      {call.state === "approval-requested" && (
        <div className="choices">
          <button
            className="primary"
            onClick={() => onAnswer({ id: call.approval.id, approved: true })}
          >
            Approve
          </button>
          <button onClick={() => onAnswer({ id: call.approval.id, approved: false })}>Deny</button>
        </div>
      )}
    </section>
  )
}

export function TextForm({ label, text, isBusy, onChange, onSubmit, children }) {
  const [value, setValue] = useState(text)
  function change(next) {
    setValue(next)
    onChange?.(next)
  }
  function submit(event) {
    event.preventDefault()
    if (isBusy || !value.trim()) return
    change("")
    onSubmit(value.trim())
  }
  function submitOnEnter(event) {
    // Safari reports the Enter that confirms an input method's text only by this code.
    const isComposing = event.nativeEvent.isComposing || event.keyCode === 229
    if (event.key !== "Enter" || event.shiftKey || isComposing) return
    event.preventDefault()
    event.target.form.requestSubmit()
  }
  return (
    <form onSubmit={submit}>
      <textarea
        name="text"
        rows={1}
        aria-label={label}
        placeholder={label}
        value={value}
        onChange={(event) => change(event.target.value)}
        onKeyDown={submitOnEnter}
        autoFocus
      />
      {children}
    </form>
  )
}
