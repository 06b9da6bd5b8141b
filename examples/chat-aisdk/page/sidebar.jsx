import { useCallback, useEffect, useRef, useState } from "react"
import { api, chatUrl } from "./api.js"

/** The first pages of the list, as one. */
async function readPages(count) {
  let list = await api("GET", "/api/chats")
  for (let page = 1; page < count && list.next; page++) {
    const { chats, next } = await api("GET", `/api/chats?after=${encodeURIComponent(list.next)}`)
    list = { chats: [...list.chats, ...chats], next }
  }
  return list
}

/** Tells the other tabs that the list has changed. Other devices read it at their next focus. */
const otherTabs = new BroadcastChannel("chat-list")

export function useChatList() {
  const [list, setList] = useState({ chats: [], next: null })
  const pageCount = useRef(1)
  const newestRead = useRef()
  const fail = (error) => setList((list) => ({ ...list, error }))
  // A refresh reads all pages that are shown. A slower, older one must not replace its result.
  const refresh = useCallback(() => {
    const read = readPages(pageCount.current)
    newestRead.current = read
    return read.then((list) => read === newestRead.current && setList(list), fail)
  }, [])
  useEffect(() => {
    addEventListener("focus", refresh)
    otherTabs.onmessage = refresh
    return () => removeEventListener("focus", refresh)
  }, [refresh])
  // A question moves its chat to the top, or adds it there.
  const [newest] = list.chats
  useEffect(() => otherTabs.postMessage("changed"), [newest?.id, newest?.title])
  function changed() {
    otherTabs.postMessage("changed")
    refresh()
  }

  function more() {
    pageCount.current++
    refresh()
  }
  const remove = (id) =>
    confirm("Delete this chat on all devices?") && api("DELETE", chatUrl(id)).then(changed, fail)
  function rename(id, current) {
    const title = prompt("New title", current)?.trim()
    if (title)
      api("PUT", `${chatUrl(id)}/title?text=${encodeURIComponent(title)}`).then(changed, fail)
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
        {list.error && <p className="notice failed">{list.error.message}</p>}
      </nav>
    </>
  )
}
