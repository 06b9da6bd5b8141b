import { useCallback, useEffect, useRef, useState } from "react"
import { api, chatUrl } from "./api.js"
import { forgetDrafts } from "./drafts.js"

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
    otherTabs.onmessage = ({ data }) => {
      if (data.deleted) forgetDrafts(data.deleted)
      refresh()
    }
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
  function remove(id) {
    if (!confirm("Delete this chat on all devices?")) return
    api("DELETE", chatUrl(id)).then(() => {
      forgetDrafts(id)
      otherTabs.postMessage({ deleted: id })
      refresh()
    }, fail)
  }
  function rename(id, current) {
    const title = prompt("New title", current)?.trim()
    if (title)
      api("PUT", `${chatUrl(id)}/title?text=${encodeURIComponent(title)}`).then(changed, fail)
  }
  return { ...list, refresh, more, rename, remove }
}

export function Sidebar({ list, current, isOpen, onClose }) {
  const firstLink = useRef()
  // The open drawer takes the focus, and returns it to its button.
  useEffect(() => {
    if (!isOpen) return
    const closeOnEscape = ({ key }) => key === "Escape" && onClose()
    addEventListener("keydown", closeOnEscape)
    firstLink.current.focus()
    return () => {
      removeEventListener("keydown", closeOnEscape)
      document.querySelector(".menu").focus()
    }
  }, [isOpen])
  return (
    <>
      {isOpen && <button className="backdrop" aria-label="Close the list" onClick={onClose} />}
      <nav aria-label="Chats" className={isOpen ? "open" : ""}>
        <strong>Streamkeeper chat</strong>
        <a ref={firstLink} className="new" href="#" onClick={onClose}>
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
