// A growing text on the page. It is bounded, and is laid out rarely while much of it arrives.

/** Characters of text that the page holds. */
export const MOST_TEXT = 512 * 1024
/** Milliseconds between two updates of a text that is still arriving. Each one lays out the whole text again. */
const LOOK = 500
/** Bytes that are rendered at a time, and the least number of characters between two marks. */
const PART = 16 * 1024
const NEWLINE = 10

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

/** Removes characters from the start of a node. Returns how many it has removed. @param {Node} parent @param {number} count */
function removeFirst(parent, count) {
  let left = count
  while (left > 0 && parent.firstChild) {
    const first = parent.firstChild
    const { length } = first.textContent
    if (length <= left) first.remove()
    else first.textContent = first.textContent.slice(left)
    left -= Math.min(left, length)
  }
  return count - left
}

/** Splits bytes into parts, at line ends where possible. @param {Uint8Array} bytes */
function* partsOf(bytes) {
  for (let begin = 0; begin < bytes.length; ) {
    const most = bytes.subarray(begin, begin + PART)
    const part = most.length < PART ? most : most.subarray(0, most.lastIndexOf(NEWLINE) + 1 || PART)
    begin += part.length
    yield part
  }
}

/**
 * A view that appends to `text`. `render` turns the next bytes into strings, elements and numbers of characters to take
 * back. `show` changes the page, `rolls` returns whether the oldest text may be removed, and `onCut` reports that it was.
 */
export function textView(text, { render, show, rolls, onCut }) {
  /** Characters of the text after the next update. */
  let length = 0
  let next
  /**
   * Places in the text whose position in the stream is known. Old text is removed up to a mark, so that a link can begin
   * where the page does.
   * @type {{ index: number, position: bigint }[]}
   */
  let marks = []
  let isLineStart = true
  /** Text that is not shown yet, and the time of the next update. */
  const waiting = document.createDocumentFragment()
  let nextLook = 0
  /** Characters at the end of the page that the next update removes. */
  let outdated = 0

  function mark() {
    while (marks.length > 1 && marks.at(-1).index > length) marks.pop()
    const distance = length - (marks.at(-1)?.index ?? -Infinity)
    if (distance >= (isLineStart ? PART : 4 * PART)) marks.push({ index: length, position: next })
  }

  function removeOldest() {
    while (marks.length > 1 && length - marks[0].index >= MOST_TEXT) marks.shift()
    const excess = Math.max(marks[0].index, length - MOST_TEXT)
    removeFirst(waiting, excess - removeFirst(text, excess))
    length -= excess
    if (excess > 0) onCut()
    for (const mark of marks) mark.index -= excess
  }

  function flush() {
    const begun = performance.now()
    show(() => {
      shorten(text, outdated)
      outdated = 0
      // Before the nodes are joined, which takes quadratic time.
      if (rolls() && length >= MOST_TEXT) removeOldest()
      waiting.normalize()
      text.append(waiting)
    })
    const now = performance.now()
    nextLook = now + Math.max(LOOK, 10 * (now - begun))
  }

  /** @param {Uint8Array} part */
  function addPart(part) {
    mark()
    next += BigInt(part.length)
    isLineStart = part.at(-1) === NEWLINE
    for (const more of render(part)) {
      if (typeof more === "number") {
        outdated += more - shorten(waiting, more)
        length = Math.max(0, length - more)
      } else {
        length += (more.textContent ?? more).length
        waiting.append(more)
      }
    }
  }

  return {
    begin(start) {
      next = start
    },
    add(piece) {
      for (const part of partsOf(piece)) addPart(part)
      if (performance.now() > nextLook) flush()
    },
    flush,
    isFull: () => length >= MOST_TEXT,
    first: () => marks[0]?.position,
    resume: () => next,
    empty() {
      text.replaceChildren()
      length = 0
      marks = []
    },
  }
}
