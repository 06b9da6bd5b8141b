import { useChat } from "@ai-sdk/react"
import { createRoot } from "react-dom/client"

const id = location.pathname.slice(1)
const response = await fetch(`/api/chat/${id}`)
const [saved, loadError] = response.ok ? [await response.json()] : [[], await response.text()]

function Chat() {
  const { messages, sendMessage, status, error } = useChat({ id, messages: saved, resume: true })
  const isBusy = status === "submitted" || status === "streaming"

  function submit(event) {
    event.preventDefault()
    if (isBusy) return fetch(`/api/chat/${id}/stop`, { method: "POST" })
    sendMessage({ text: event.target.text.value })
    event.target.reset()
  }

  return (
    <form onSubmit={submit}>
      {messages.map(({ id, role, parts }) => <p key={id} className={role}>{parts.map((part) => part.text)}</p>)}
      <p role="alert">{error?.message ?? loadError}</p>
      <input name="text" aria-label="Your message" autoFocus />
      <button>{isBusy ? "Stop" : "Send"}</button>
    </form>
  )
}

createRoot(document.querySelector("main")).render(<Chat />)
