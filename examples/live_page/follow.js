/** Shows the messages of `events.rs` in the list `#messages`, and the connection in `#state`. */
function follow(url, format = String, offset = "") {
  const messages = document.getElementById("messages")
  const state = document.getElementById("state")
  const pause = new Promise((resolve) => setTimeout(resolve, 3000))
  const events = new EventSource(`${url}?offset=${offset}`)

  events.onmessage = (event) => {
    offset = event.lastEventId
    const item = document.createElement("li")
    item.textContent = format(event.data)
    messages.append(item)
  }
  events.addEventListener("status", (event) => (state.textContent = event.data))
  events.addEventListener("reset", () => {
    offset = ""
    messages.replaceChildren()
  })
  events.addEventListener("complete", () => {
    events.close()
    state.textContent = "Complete"
  })
  // A browser gives up for good after some failures, such as a proxy's 502. So open a new source, at most once in 3 s.
  events.onerror = (event) => {
    events.close()
    state.textContent = event.data ?? "Disconnected"
    pause.then(() => follow(url, format, offset))
  }
}
