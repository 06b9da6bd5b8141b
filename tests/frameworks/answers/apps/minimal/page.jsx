import { useChat } from "@ai-sdk/react"
import { useState } from "react"
import { createRoot } from "react-dom/client"

const id = location.pathname.slice(1)
const response = await fetch(`/api/chat/${id}`)
const saved = response.ok ? await response.json() : undefined

function Chat() {
  // An answer that is stopped ends without an error and without a finish reason.
  const [isStopped, setStopped] = useState(false)
  const onFinish = ({ finishReason, isError }) => setStopped(!finishReason && !isError)
  const chat = useChat({ id, messages: saved, resume: true, onFinish })
  const isBusy = chat.status === "submitted" || chat.status === "streaming"

  // `chat.stop` only leaves an answer. The next question replaces it, and the stop route ends it.
  const ask = (text) => chat.stop().then(() => chat.sendMessage({ text }))
  const regenerate = () => chat.stop().then(() => chat.regenerate())
  const stop = () => fetch(`/api/chat/${id}/stop`, { method: "POST" })

  function submit(event) {
    event.preventDefault()
    ask(event.target.text.value)
    event.target.reset()
  }

  return (
    <form onSubmit={submit}>
      {chat.messages.map(({ id, role, parts }) => (
        <p key={id} className={role}>
          {parts.map((part) => part.text)}
        </p>
      ))}
      <p role="status">{isBusy ? "Writing" : isStopped && "Stopped"}</p>
      <p role="alert">{chat.error?.message}</p>
      <input name="text" aria-label="Your message" autoFocus required />
      <button>Send</button>
      <button type="button" onClick={stop} disabled={!isBusy}>
        Stop
      </button>
      <button type="button" onClick={regenerate} disabled={!chat.messages.length}>
        Regenerate
      </button>
    </form>
  )
}

// Without its history the page must not ask: its messages would replace the saved ones.
createRoot(document.querySelector("main")).render(saved ? <Chat /> : <p role="alert">{await response.text()}</p>)
