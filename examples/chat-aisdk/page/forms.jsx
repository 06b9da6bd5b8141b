import { textOf } from "./drafts.js"
import { hasLaterTurns } from "./message.jsx"

/** A button that takes the place of another would receive the second half of a double click. */
const ignoreSecondClick = (event) => event.detail > 1 && event.preventDefault()

/** @param question none if the chat is not loaded yet, or no longer contains it */
export function Editor({ edit, question, chat, isBusy, onChange, onSave, onCancel }) {
  const isGone = !question && chat.connection === "live"
  const mustWait = isBusy || !(question || isGone)
  // An editor also opens by itself. It must not take the keys of the next question.
  const isTyping = document.activeElement.matches("main > form textarea:not(:placeholder-shown)")
  const stored = question && textOf(question)
  return (
    <div
      className="editor"
      onKeyDown={({ key, nativeEvent }) =>
        key === "Escape" && !nativeEvent.isComposing && onCancel()
      }
    >
      <TextForm
        label="Edited message"
        autoFocus={!isTyping || edit.text === edit.original}
        text={edit.text}
        isBusy={mustWait}
        onChange={onChange}
        onSubmit={onSave}
      >
        <button type="button" onClick={onCancel}>
          Cancel
        </button>
        <button className="primary" disabled={mustWait} onClick={ignoreSecondClick}>
          {isGone ? "Ask" : "Save"}
        </button>
      </TextForm>
      {isGone && (
        <p className="notice">The edited question is gone. You can ask this text as a new one.</p>
      )}
      {question && stored !== (edit.original ?? stored) && (
        <p className="notice">Saving replaces an edit from another window: “{stored}”</p>
      )}
      {question && hasLaterTurns(chat.messages, question) && (
        <p className="notice">Saving removes all later questions and answers.</p>
      )}
    </div>
  )
}

export function TextForm({
  label,
  text,
  inputRef,
  autoFocus = true,
  isBusy,
  onChange,
  onSubmit,
  children,
}) {
  function submit(event) {
    event.preventDefault()
    if (!isBusy && text.trim()) onSubmit(text.trim())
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
        ref={inputRef}
        name="text"
        rows={1}
        aria-label={label}
        placeholder={label}
        value={text}
        onChange={(event) => onChange(event.target.value)}
        onKeyDown={submitOnEnter}
        autoFocus={autoFocus}
      />
      {children}
    </form>
  )
}
