import { getToolName, isToolUIPart } from "ai"
import { textOf } from "./drafts.js"

const CALL_STATES = {
  "approval-requested": "Needs your approval",
  "output-available": "Done",
  "output-denied": "Denied",
  "output-error": "Failed",
}

/** An approval on this page starts no tool. Only a run does, after the approval is stored. */
function stateOf({ state, approval, toolCallId }, { status, connection }, running) {
  if (CALL_STATES[state]) return CALL_STATES[state]
  if (!approval) return "Working…"
  if (!approval.approved) return "Denying…"
  const stored = running?.parts.findLast((part) => part.toolCallId === toolCallId)
  if (stored && stored.state !== "approval-requested") return "Working…"
  if (status === "submitted") return "Approving…"
  return connection === "live" ? "Not started" : "Approval not confirmed"
}

const show = (value) => (typeof value === "string" ? value : JSON.stringify(value))

/** Why an answer is not complete. `markEnding` writes this metadata. */
function noticeOf(metadata) {
  // Chats that an earlier version of this example has stored have `isFinished`.
  if (!metadata?.isPartial && metadata?.isFinished !== false) return undefined
  if (metadata.finishReason === "refused") return "Refused. Later answers ignore this question."
  return metadata.isStopped ? "Stopped" : "Incomplete"
}

/** Whether more follows a question than its own answer. A new answer to it removes all that. */
export function hasLaterTurns(messages, question) {
  const later = messages.slice(messages.indexOf(question) + 1)
  return later.length > 1 || later[0]?.role === "user"
}

/** The question of an answer, unless it is erased. The SDK would then take an earlier one. */
export function questionOf(messages, answer) {
  const before = messages[messages.indexOf(answer) - 1]
  return answer.role === "assistant" && before?.role === "user" ? before : undefined
}

/** @param running the stored form of the answer that is being written, if there is one */
export function Message({ message, chat, isBusy, running, onEdit, onRemove }) {
  const { id, role, parts, metadata } = message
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
      {parts.map((part, index) =>
        isToolUIPart(part) ? (
          <Call
            key={index}
            call={part}
            label={stateOf(part, chat, running)}
            onAnswer={chat.addToolApprovalResponse}
          />
        ) : (
          <Part key={index} part={part} />
        ),
      )}
      {notice && <p className="notice">{notice}</p>}
      <footer inert={isBusy}>
        {role === "user" && (
          <button className="quiet" onClick={() => onEdit(textOf(message))}>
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

/** Text that only this tab has. */
export function Unsent({ label, text, onSend, onErase }) {
  return (
    <article className="user unsent">
      <p>{text}</p>
      <footer>
        <small>{label}</small>
        {onSend && (
          <button className="quiet" onClick={onSend}>
            Send again
          </button>
        )}
        <button className="quiet" onClick={onErase}>
          Erase
        </button>
      </footer>
    </article>
  )
}

function Part({ part }) {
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

function Call({ call, label, onAnswer }) {
  const rows = Object.entries({ ...call.input, result: call.output, error: call.errorText }).filter(
    ([, value]) => value !== undefined,
  )
  return (
    <section className={`call ${call.state}`}>
      <h2>
        {getToolName(call)} <span>{label}</span>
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
