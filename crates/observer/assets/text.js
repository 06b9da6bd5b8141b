// A growing text on the page. It is bounded, and is laid out rarely while much of it arrives.

/** Characters of text that the page holds. */
export const MOST_TEXT = 512 * 1024
/** Milliseconds between two updates of a text that is still arriving. Each one lays out the whole text again. */
const LOOK = 500

/** Removes characters from the end of a node. Returns how many it has removed. */
function shorten(parent, count) {
  let left = count
  while (left > 0 && parent.lastChild) {
    const last = parent.lastChild
    const { length } = last.textContent
    if (length <= left) last.remove()
    else last.textContent = last.textContent.slice(0, -left)
    left -= Math.min(left, length)
  }
  return count - left
}

/**
 * A view that appends to `text`. `render` turns the next bytes into strings, elements and numbers of characters to take
 * back. `show` changes the page, and `rolls` returns whether the oldest text may be removed.
 */
export function textView(text, { render, show, rolls }) {
  let length = 0
  let next
  /** Text that is not shown yet, and the time of the next update. */
  const waiting = document.createDocumentFragment()
  let nextLook = 0
  /** Characters at the end of the page that the next update removes. */
  let outdated = 0
  const flush = () => {
    const begun = performance.now()
    waiting.normalize()
    show(() => {
      length -= shorten(text, outdated)
      outdated = 0
      text.append(waiting)
      while (rolls() && length > MOST_TEXT && text.firstChild) {
        const oldest = text.firstChild
        const excess = Math.min(length - MOST_TEXT, oldest.textContent.length)
        length -= excess
        if (excess === oldest.textContent.length) oldest.remove()
        else oldest.textContent = oldest.textContent.slice(excess)
      }
    })
    const now = performance.now()
    nextLook = now + Math.max(LOOK, 10 * (now - begun))
  }
  return {
    begin(start) {
      next = start
    },
    add(piece) {
      next += BigInt(piece.length)
      for (const more of render(piece)) {
        if (typeof more === "number") {
          const removed = shorten(waiting, more)
          length -= removed
          outdated += more - removed
          continue
        }
        length += (more.textContent ?? more).length
        waiting.append(more)
      }
      if (performance.now() > nextLook) flush()
    },
    flush,
    isFull: () => length >= MOST_TEXT,
    resume: () => next,
    empty() {
      text.replaceChildren()
      length = 0
    },
  }
}
