import { getToolName, isToolUIPart } from "ai"
import { useState } from "react"

const CALL_STATES = {
  "approval-requested": "Needs your approval",
  "output-available": "Done",
  "output-denied": "Denied",
  "output-error": "Failed",
}

const show = (value) => (typeof value === "string" ? value : JSON.stringify(value))

/** Save can appear in the place of Edit, and would receive the second half of a double click. */
const ignoreSecondClick = (event) => event.detail > 1 && event.preventDefault()

/** Why an answer is not complete. `markEnding` writes this metadata. */
function noticeOf(metadata, isLast) {
  // Chats that an earlier version of this example has stored have `isFinished`.
  if (!metadata?.isPartial && metadata?.isFinished !== false) return undefined
  if (metadata.finishReason === "refused") return "Refused. Later answers ignore this question."
  if (metadata.finishReason) return "Incomplete"
  // For the last message, the chat shows its `ending`.
  return isLast ? undefined : "Stopped"
}

export function Message({ message: { id, role, parts, metadata }, chat, isBusy, onRemove }) {
  const [isEditing, setEditing] = useState(false)
  function save(text) {
    setEditing(false)
    chat.sendMessage({ text, messageId: id })
  }

  const isLast = id === chat.messages.at(-1).id
  const notice = !(isLast && isBusy) && noticeOf(metadata, isLast)

  if (isEditing) {
    const hasLaterTurns = chat.messages.findLast(({ role }) => role === "user").id !== id
    return (
      <>
        <TextForm
          label="Edited message"
          text={parts.map((part) => part.text).join("")}
          isBusy={isBusy}
          onSubmit={save}
        >
          <button type="button" onClick={() => setEditing(false)}>
            Cancel
          </button>
          <button className="primary" disabled={isBusy} onClick={ignoreSecondClick}>
            Save
          </button>
        </TextForm>
        {hasLaterTurns && <p className="notice">Saving removes all later questions and answers.</p>}
      </>
    )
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
        {role === "assistant" && (
          <button className="quiet" onClick={() => chat.regenerate({ messageId: id })}>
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
        {getToolName(call)} <span>{CALL_STATES[call.state] ?? "Working…"}</span>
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

export function TextForm({ label, text, isBusy, onSubmit, children }) {
  function submit(event) {
    event.preventDefault()
    const value = event.target.text.value.trim()
    if (isBusy || !value) return
    event.target.reset()
    onSubmit(value)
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
        defaultValue={text}
        onKeyDown={submitOnEnter}
        autoFocus
      />
      {children}
    </form>
  )
}
