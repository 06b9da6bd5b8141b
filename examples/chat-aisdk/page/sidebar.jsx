import { useCallback, useEffect, useState } from "react"
import { api, chatUrl } from "./api.js"

export function useChatList() {
  const [list, setList] = useState({ chats: [], next: null })
  const fail = (error) => setList((list) => ({ ...list, error }))
  const refresh = useCallback(() => api("GET", "/api/chats").then(setList, fail), [])
  useEffect(() => {
    addEventListener("focus", refresh)
    return () => removeEventListener("focus", refresh)
  }, [refresh])

  const append = ({ chats, next }) => setList({ chats: [...list.chats, ...chats], next })
  const more = () =>
    api("GET", `/api/chats?after=${encodeURIComponent(list.next)}`).then(append, fail)
  const remove = (id) =>
    confirm("Delete this chat on all devices?") && api("DELETE", chatUrl(id)).then(refresh, fail)
  function rename(id, current) {
    const title = prompt("New title", current)?.trim()
    if (title)
      api("PUT", `${chatUrl(id)}/title?text=${encodeURIComponent(title)}`).then(refresh, fail)
  }
  return { ...list, refresh, more, rename, remove }
}

export function Sidebar({ list, current, isOpen, onClose }) {
  return (
    <>
      {isOpen && <button className="backdrop" aria-label="Close the list" onClick={onClose} />}
      <nav aria-label="Chats" className={isOpen ? "open" : ""}>
        <strong>Streamkeeper chat</strong>
        <a className="new" href="#" onClick={onClose}>
          + New chat
        </a>
        <ul>
          {list.chats.map(({ id, title }) => (
            <li key={id} aria-current={id === current}>
              <a href={`#${id}`} onClick={onClose}>
                {title || "Untitled"}
              </a>
              <button
                className="quiet"
                aria-label={`Rename ${title}`}
                onClick={() => list.rename(id, title)}
              >
                ✎
              </button>
              <button
                className="quiet"
                aria-label={`Delete ${title}`}
                onClick={() => list.remove(id)}
              >
                ×
              </button>
            </li>
          ))}
        </ul>
        {list.next && <button onClick={list.more}>Older chats</button>}
        {list.error && <p className="notice">{list.error.message}</p>}
      </nav>
    </>
  )
}
