// Shows the colours and the progress lines of a terminal. Other escape sequences are left out. All text stays text.

import { Line } from "./line.js"

/** A control character, a control sequence with its parameters and final byte, a command such as a title, or a short sequence. */
const SEQUENCE = /[\r\x07\x08\x0e\x0f]|\x1b(?:\[([0-?]*)[ -/]*([@-~])|[\]P_][^\x07\x1b\n]*(?:\x07|\x1b\\)|[ -/]+[0-~]|[0-Z\\^-~])/g
/** The beginning of a sequence at the end of a piece. */
const UNFINISHED = /\x1b(?:\[[0-?]{0,64}|[\]P_][^\x07\x1b\n]{0,2048}\x1b?|[ -/])?$/

/** The codes that set and reset a style. */
const STYLES = [
  [1, 22, "fontWeight", "700"],
  [2, 22, "opacity", ".75"],
  [3, 23, "fontStyle", "italic"],
  [4, 24, "textDecoration", "underline"],
  [9, 29, "textDecoration", "line-through"],
]

/** A colour of red, green and blue. Its lightness is limited, so that it can be read in both schemes. */
function exact(channels) {
  const limited = (lightness) => `oklch(from rgb(${channels.join(" ")}) ${lightness} min(c, 0.15) h)`
  return `light-dark(${limited("min(l, 0.48)")}, ${limited("max(l, 0.78)")})`
}

/** One of the 256 colours: 16 of the scheme, a cube, and shades of grey. */
function numbered(number) {
  if (number < 16) return `var(--terminal-${number % 8})`
  if (number >= 232) return exact(Array(3).fill(8 + 10 * (number - 232)))
  return exact([36, 6, 1].map((unit) => Math.floor((number - 16) / unit) % 6).map((level) => level && 55 + 40 * level))
}

function styled({ text, style }) {
  if (Object.keys(style).length === 0) return text
  const element = document.createElement("span")
  Object.assign(element.style, style)
  element.textContent = text
  return element
}

/** Makes elements of a text that arrives in pieces. A number among them takes back that many characters. */
export class Terminal {
  #style = {}
  #line = new Line()
  #unfinished = "";

  *elements(piece) {
    const all = this.#unfinished + piece
    this.#unfinished = all.match(UNFINISHED)?.[0] ?? ""
    const text = all.slice(0, all.length - this.#unfinished.length).replaceAll("\r\n", "\n")
    let end = 0
    for (const { 0: sequence, 1: parameters = "", 2: command, index } of text.matchAll(SEQUENCE)) {
      yield* this.#write(text.slice(end, index))
      this.#control(command ?? sequence, parameters)
      end = index + sequence.length
    }
    yield* this.#write(text.slice(end))
    yield* this.#changes()
  }

  *#write(text) {
    const style = { ...this.#style }
    const [first, last] = [text.indexOf("\n"), text.lastIndexOf("\n") + 1]
    if (text && first !== 0) this.#line.write(first < 0 ? text : text.slice(0, first), style)
    if (first < 0 && !this.#line.isFull) return
    yield* this.#changes()
    this.#line = new Line()
    if (first < 0) return
    yield styled({ text: text.slice(first, last), style })
    yield* this.#write(text.slice(last))
  }

  *#changes() {
    const { removed, added } = this.#line.changes()
    if (removed > 0) yield removed
    yield* added.map(styled)
  }

  #control(command, parameters) {
    const [line, number] = [this.#line, Number(parameters) || 0]
    if (command === "m") this.#select(parameters.replaceAll(":2::", ":2:").split(/[;:]/).map(Number))
    else if (command === "\r" || command === "G") line.column = number - 1
    else if (command === "\b" || command === "D") line.column -= number || 1
    else if (command === "C") line.column += number || 1
    else if (command === "K") line.erase(number === 0 ? line.column : 0)
  }

  #select(codes) {
    while (codes.length > 0) {
      const code = codes.shift()
      const [group, digit] = [Math.floor(code / 10), code % 10]
      if (code === 0) this.#style = {}
      for (const [on, off, property, value] of STYLES) {
        if (code === on) this.#style[property] = value
        if (code === off) delete this.#style[property]
      }
      const isBackground = group === 4 || group === 10
      if (!isBackground && group !== 3 && group !== 9) continue
      const property = isBackground ? "backgroundColor" : "color"
      if (digit === 9) {
        delete this.#style[property]
        continue
      }
      const colour = digit < 8 ? numbered(digit) : codes.shift() === 5 ? numbered(codes.shift()) : exact(codes.splice(0, 3))
      // A tint, because the text on it has a colour of the scheme.
      this.#style[property] = isBackground ? `color-mix(in srgb, ${colour} 18%, transparent)` : colour
    }
  }
}
