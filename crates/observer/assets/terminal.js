// Interprets text as a terminal does (ECMA-48): colours, cursor movement and erasing. Other escape sequences are left
// out. Pure.
//
// The width of the original terminal is unknown, so a program that redraws wrapped lines can overwrite earlier ones.

import { PLAIN, restyled } from "./colours.js"
import { Screen } from "./screen.js"

/** @typedef {import("./colours.js").Run} Run */

/** A control sequence with its parameters and its command, a string such as a title, a short sequence, or a control character. */
const SEQUENCE = /\x1b(?:\[([0-?]*)([ -/]*[@-~])|[\]P_][^\x07\x1b\n]*(?:\x07|\x1b\\)|[ -/]+[0-~]|[0-Z\\^-~])|[\0-\x1f\x7f]/g
/** The beginning of a sequence at the end of a piece. */
const UNFINISHED = /\x1b(?:\[[0-?]{0,256}[ -/]{0,2}|[\]P_][^\x07\x1b\n]{0,4096}\x1b?|[ -/]{1,2})?$/

/** The parameter of the mode in which the alternate screen is shown. */
const ALTERNATE_SCREEN = "?1049"

/** Joins neighbours of the same style. @param {Run[]} runs @returns {Run[]} */
function joined(runs) {
  const all = []
  for (const { text, style } of runs) {
    const last = all.at(-1)
    if (last?.style === style) last.text += text
    else all.push({ text, style })
  }
  return all
}

/** Turns text that arrives in pieces into changes at the end of a page. */
export class Terminal {
  #screen = new Screen()
  #unfinished = ""
  /** The screen as the page shows it. @type {Run[]} */
  #shown = []
  /** The last row that scrolls. Programs such as apt keep a status line below it. */
  #margin = Infinity
  /** Whether the cursor is in that status line. It is left out, because its row is a different one on our screen. */
  #isBelowMargin = false

  /**
   * Returns the number of characters to remove from the end of the page, and the text to add after that.
   * @param {string} piece @returns {{ removed: number, added: Run[] }}
   */
  write(piece) {
    const all = this.#unfinished + piece
    this.#unfinished = all.match(UNFINISHED)?.[0] ?? ""
    const text = all.slice(0, all.length - this.#unfinished.length)
    let end = 0
    for (const { 0: sequence, 1: parameters, 2: command, index } of text.matchAll(SEQUENCE)) {
      this.#print(text.slice(end, index))
      if (command) this.#controlSequence(command, parameters)
      else this.#control(sequence)
      end = index + sequence.length
    }
    this.#print(text.slice(end))
    return this.#changes()
  }

  /** @param {string} text */
  #print(text) {
    if (text && !this.#isBelowMargin) this.#screen.write(text)
  }

  #changes() {
    const before = this.#shown
    this.#shown = this.#screen.runs()
    const after = this.#screen.takeScrolled().concat(this.#shown)
    let same = 0
    while (same < before.length && before[same] === after[same]) same += 1
    const removed = before.slice(same).reduce((sum, run) => sum + run.text.length, 0)
    return { removed, added: joined(after.slice(same)) }
  }

  /** Executes a control character or a short sequence. @param {string} sequence */
  #control(sequence) {
    const screen = this.#screen
    const { row, column } = screen
    switch (sequence) {
      // A log from a pipe has no carriage returns, because the terminal's driver adds them.
      case "\n":
      case "\v":
      case "\f":
      case "\x1bE":
        this.#moveTo(row, 0)
        return screen.lineFeed()
      case "\r":
        return screen.moveTo(row, 0)
      case "\b":
        return screen.moveTo(row, column - 1)
      case "\t":
        return screen.tab()
      case "\x1bD":
        return screen.lineFeed()
      case "\x1bM":
        return row > 0 ? this.#moveTo(row - 1, column) : screen.insertLines(1)
      case "\x1b7":
        return screen.saveCursor()
      case "\x1b8":
        this.#isBelowMargin = false
        return screen.restoreCursor()
      case "\x1bc":
        screen.style = PLAIN
        screen.eraseLines(0)
        return this.#moveTo(0, 0)
    }
  }

  /** Executes `ESC [ parameters command`. @param {string} command @param {string} parameters */
  #controlSequence(command, parameters) {
    const screen = this.#screen
    if (parameters === ALTERNATE_SCREEN && command === "h") return screen.enterAlternate()
    if (parameters === ALTERNATE_SCREEN && command === "l") return screen.leaveAlternate()
    // Other private sequences, such as the one that hides the cursor, do not change the text.
    if (/^[<-?]/.test(parameters)) return
    const { row, column } = screen
    const [first, second = 0] = parameters.split(";").map((parameter) => Number(parameter) || 0)
    const count = first || 1
    switch (command) {
      case "m":
        screen.style = restyled(screen.style, parameters)
        return
      case "A":
        return this.#moveTo(row - count, column)
      case "B":
        return this.#moveTo(row + count, column)
      case "C":
        return screen.moveTo(row, column + count)
      case "D":
        return screen.moveTo(row, column - count)
      case "E":
        return this.#moveTo(row + count, 0)
      case "F":
        return this.#moveTo(row - count, 0)
      case "G":
        return screen.moveTo(row, count - 1)
      case "H":
      case "f":
        this.#isBelowMargin = count > this.#margin
        return this.#isBelowMargin ? undefined : screen.moveTo(count - 1, second - 1)
      case "r":
        this.#margin = second || Infinity
        return
      case "s":
        return this.#control("\x1b7")
      case "u":
        return this.#control("\x1b8")
      default:
        if (!this.#isBelowMargin) this.#edit(command, first)
    }
  }

  /** Erases or shifts text. @param {string} command @param {number} parameter */
  #edit(command, parameter) {
    const screen = this.#screen
    const { row, column, line } = screen
    const count = parameter || 1
    switch (command) {
      // The parameter selects the part after the cursor, the part before it, or both.
      case "K":
        if (parameter === 0) line.erase(column)
        if (parameter === 1) line.erase(0, column + 1)
        if (parameter === 2) line.erase(0)
        return
      case "J":
        if (parameter === 0 || parameter === 2) screen.eraseLines(row + 1)
        if (parameter === 1 || parameter === 2) screen.eraseLines(0, row)
        return this.#edit("K", parameter)
      case "X":
        return line.erase(column, column + count)
      case "L":
        screen.insertLines(count)
        return screen.moveTo(row, 0)
      case "M":
        screen.deleteLines(count)
        return screen.moveTo(row, 0)
    }
  }

  /** Moves to a row that scrolls. @param {number} row @param {number} column */
  #moveTo(row, column) {
    this.#isBelowMargin = false
    this.#screen.moveTo(row, column)
  }
}
