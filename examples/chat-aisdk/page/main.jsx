import { generateId } from "ai"
import { StrictMode, useEffect, useState } from "react"
import { createRoot } from "react-dom/client"
import { Chat } from "./chat.jsx"
import { Sidebar, useChatList } from "./sidebar.jsx"

/** The address names the chat, so a reload or another tab opens the same one. */
function currentId() {
  if (!location.hash) history.replaceState(null, "", `#${generateId()}`)
  return location.hash.slice(1)
}

function App() {
  const [id, setId] = useState(currentId)
  const [isMenuOpen, setMenuOpen] = useState(false)
  const list = useChatList()
  useEffect(() => {
    const navigate = () => setId(currentId())
    addEventListener("hashchange", navigate)
    return () => removeEventListener("hashchange", navigate)
  }, [])

  // Only a narrow window has the drawer.
  useEffect(() => {
    const narrow = matchMedia("(width < 44rem)")
    const close = () => setMenuOpen(false)
    narrow.addEventListener("change", close)
    return () => narrow.removeEventListener("change", close)
  }, [])

  const title = list.chats.find((chat) => chat.id === id)?.title
  return (
    <>
      <Sidebar list={list} current={id} isOpen={isMenuOpen} onClose={() => setMenuOpen(false)} />
      <Chat
        key={id}
        id={id}
        title={title}
        isCovered={isMenuOpen}
        onChange={list.refresh}
        onMenu={() => setMenuOpen(true)}
      />
    </>
  )
}

createRoot(document.querySelector("#app")).render(
  <StrictMode>
    <App />
  </StrictMode>,
)
