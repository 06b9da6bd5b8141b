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

const CONTROLS = "a[href], button, summary, select, input:not([type=hidden]), [tabindex], [role=log]"
const OFFSETS = /\d{16}_\d{16}/g

/** Describes a control by its place and its purpose. The text of a link or a summary may contain a changing figure. */
function describe(control) {
  const purpose = control.getAttribute("href") ?? control.ariaLabel ?? (control.matches("button") && control.textContent)
  return JSON.stringify([control.closest("[id]").id, control.localName, purpose])
}

/** Returns the controls by their descriptions, in the order of the page. Equal descriptions are numbered. */
function controlsOf(live, describe) {
  const groups = Map.groupBy(live.querySelectorAll(CONTROLS), describe)
  const keys = new Map([...groups].flatMap(([text, equal]) => equal.map((control, number) => [control, text + number])))
  return new Map([...live.querySelectorAll(CONTROLS)].map((control) => [keys.get(control), control]))
}

/**
 * Returns a function that focuses the successor of the focused control. If that is gone, it takes the nearest earlier
 * control, so that the next Tab continues from the same place.
 */
function rememberFocus(live) {
  const focused = document.activeElement?.closest(CONTROLS)
  if (!live.contains(focused)) return () => {}
  // The links of a stream's row change when its cursor moves.
  const ways = [describe, (control) => describe(control).replace(OFFSETS, "")]
  const keys = ways.map((way) => [...controlsOf(live, way).keys()])
  const position = [...live.querySelectorAll(CONTROLS)].indexOf(focused)
  return () => {
    const successors = ways.map((way) => controlsOf(live, way))
    for (let at = position; at >= 0; at--) {
      const successor = successors[0].get(keys[0][at]) ?? successors[1].get(keys[1][at])
      successor?.focus({ preventScroll: true })
      if (successor === document.activeElement) return
    }
  }
}

/** @param {HTMLElement} live The part of the page that changes. @param {HTMLElement} content Its newer version. */
export function replace(live, content) {
  const boxes = () => [...live.querySelectorAll("[role=log], .scroll")]
  const scrolls = boxes().map(rememberScroll)
  const restoreFocus = rememberFocus(live)
  keepOpenParts(live, content)
  keepTypedText(live, content)
  live.replaceChildren(...content.childNodes)
  for (const restore of scrolls) restore(boxes())
  restoreFocus()
}
