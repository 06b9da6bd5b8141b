// Replaces the content of a page by a newer one, and keeps what its visitor has opened, typed, focused and scrolled to.

/** Returns the element of `content` that corresponds to an element with an id. */
const successorIn = (content, { id }) => content.querySelector(`#${CSS.escape(id)}`)

function keepOpenParts(live, content) {
  for (const part of live.querySelectorAll("details[id]")) successorIn(content, part)?.toggleAttribute("open", part.open)
  for (const question of live.querySelectorAll(".confirm[open]")) {
    const successor = successorIn(content, question)
    if (!successor) continue
    // A server that has restarted has a new token.
    question.querySelector("[name=token]").value = successor.querySelector("[name=token]").value
    successor.replaceWith(question)
  }
}

function keepTypedText(live, content) {
  for (const field of live.querySelectorAll("input[id]")) {
    if (field.value !== field.defaultValue) successorIn(content, field)?.replaceWith(field)
  }
}

/** The distance of a row from the upper edge of its box, in pixels. */
const distance = (row) => row.getBoundingClientRect().top - row.parentElement.getBoundingClientRect().top

/** Returns a function that scrolls the successor of a box to the same row. New rows appear above it. */
function rememberScroll(box) {
  const { ariaLabel, scrollLeft, scrollTop } = box
  const row = scrollTop > 0 ? [...box.children].find((row) => distance(row) >= 0) : undefined
  const before = row && distance(row)
  return (boxes) => {
    const successor = boxes.find((box) => box.ariaLabel === ariaLabel)
    if (!successor) return
    successor.scrollTo(scrollLeft, scrollTop)
    // Several rows may have the same text.
    const same = [...successor.children].filter(({ textContent }) => textContent === row?.textContent)
    const shifts = same.map((row) => distance(row) - before).filter((shift) => shift > -1)
    successor.scrollTop += shifts[0] ?? 0
  }
}

/** @param {HTMLElement} live The part of the page that changes. @param {HTMLElement} content Its newer version. */
export function replace(live, content) {
  const boxes = () => [...live.querySelectorAll("[role=log], .scroll")]
  const scrolls = boxes().map(rememberScroll)
  const focused = document.activeElement
  const focusedPart = focused?.closest("#live [id]")
  keepOpenParts(live, content)
  keepTypedText(live, content)
  live.replaceChildren(...content.childNodes)
  for (const restore of scrolls) restore(boxes())
  const part = focusedPart && successorIn(live, focusedPart)
  if (!part) return
  const successor = focused.isConnected ? focused : (part.querySelector(":scope > summary") ?? part)
  successor.focus({ preventScroll: true })
}
