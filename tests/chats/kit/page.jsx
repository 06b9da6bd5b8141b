// A page with the unchanged `useChat`, in React's strict mode.

import { useChat } from "@ai-sdk/react"
import { StrictMode, useMemo } from "react"
import { createRoot } from "react-dom/client"
import { chatTransport, useFollow } from "streamkeeper/chats/react"
import { controls } from "./controls.mjs"

const { url, ...settings } = JSON.parse(decodeURIComponent(location.search.slice(1)))
let chat
const { options, actions } = controls(
  () => chat,
  () => chat,
  settings,
)

function Chat() {
  const transport = useMemo(() => chatTransport(url), [])
  chat = useFollow(transport, useChat({ transport, ...options }))
  globalThis.actions = { ...actions, mount, setVisibility }
  return <p>{chat.status}</p>
}

/** Headless tabs are always visible. */
function setVisibility(value) {
  Object.defineProperty(document, "visibilityState", { value, configurable: true })
  document.dispatchEvent(new Event("visibilitychange"))
}

const root = createRoot(document.querySelector("main"))
const mount = (isShown) => root.render(<StrictMode>{isShown && <Chat />}</StrictMode>)
mount(true)
