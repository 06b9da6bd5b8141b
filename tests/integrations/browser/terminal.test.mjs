// The page's terminal shows what a real one does, wherever the network splits the bytes. No browser is needed.
//
// STREAMKEEPER_SEED selects the generated logs, and STREAMKEEPER_LONG=1 generates more of them.

import assert from "node:assert/strict"
import { test } from "node:test"
import { widthOf } from "../../../crates/observer/assets/line.js"
import { Terminal } from "../../../crates/observer/assets/terminal.js"
import { IS_LONG, SEED, randomOf } from "../../../sdk/js/test/kit/index.mjs"
import { Emulator, PROGRAMS, recording, visible } from "./emulator.mjs"

const LOGS = IS_LONG ? 5000 : 150

/** Applies the changes of a terminal, as the page does. */
class Page {
  #terminal = new Terminal()
  #decoder = new TextDecoder()
  #text = ""
  /** A digit for each UTF-16 unit of the text: 1 if it is bold. */
  #weights = ""

  write(bytes, pieceSize = () => bytes.length) {
    for (let begin = 0; begin < bytes.length; ) {
      const piece = bytes.subarray(begin, (begin += pieceSize()))
      const { removed, added } = this.#terminal.write(this.#decoder.decode(piece, { stream: true }))
      const kept = this.#text.length - removed
      assert.ok(kept >= 0, "more is removed than was shown")
      this.#text = this.#text.slice(0, kept) + added.map(({ text }) => text).join("")
      this.#weights = this.#weights.slice(0, kept) + added.map(({ text, style }) => (style.fontWeight ? "1" : "0").repeat(text.length)).join("")
    }
    return this
  }

  text() {
    const expand = (line) => line.split("\t").reduce((left, right) => left + " ".repeat(8 - (widthOf(left) % 8)) + right)
    return visible(this.#text.split("\n").map(expand).join("\n"))
  }

  bold() {
    return this.#text.split("").filter((_, index) => this.#weights[index] === "1").join("").replace(/\s/g, "")
  }
}

function assertSame(page, emulator, what) {
  assert.equal(page.text(), emulator.text(), what)
  assert.equal(page.bold(), emulator.bold(), what)
}

/** Generates a log of text, redrawn frames and single sequences. */
function generate(random) {
  const pick = (...choices) => random.pick(choices)
  const count = () => pick("", 0, 1, 2, 3, 7)
  const word = () => pick("ok", "a longer text", "42%", "größe", "━━╸", "⠋", "✓", "世界", "🙂", "e\u0301")
  const frame = (height) => `\x1b[2K${word()} ${word()}\n`.repeat(height)
  const steps = [
    word,
    word,
    () => `${word()}${pick("\n", "\r\n", "\r", "\t", "\b")}`,
    () => `${word()}\n`.repeat(pick(1, 2, 3, 60)),
    (height = 1 + random(5)) => `${frame(height)}\x1b[${height}${pick("A", "F")}${frame(1 + random(5))}`,
    () => `\r\x1b[2K${"\x1b[1A\x1b[2K".repeat(random(4))}`,
    () => `\x1b[${count()}${pick(..."ABCDEFGXLM")}`,
    () => `\x1b[${pick(99, 150)}${pick(..."AB")}`,
    () => `\x1b[${pick("", 0, 1, 2)}${pick(..."KKKJ")}`,
    () => `\x1b[${pick("", `${count()};${count()}`)}${pick(..."Hf")}`,
    () => `\x1b[${pick("", 0, 1, 22, "1;32", "38;5;1", "38;2;1;1;1", 39)}m`,
    () => `${pick("\x1b7", "\x1b[s")}\x1b[${count()}A${word()}${pick("\x1b8", "\x1b[u")}`,
    () => pick("\x1bM", "\x1bD", "\x1bE", `\x1b[?1049h\x1b[H${frame(3)}\x1b[?1049l`),
    () => pick("\x1b[?25l", "\x1b[?2026h", "\x1b[>4;1m", "\x1b[2 q", "\x1b(B", "\x07", "\0", "\x1b]0;title\x07", "\x1b]8;;http://a/\x1b\\"),
  ]
  return Array.from({ length: 1 + random(40) }, () => pick(...steps)()).join("")
}

test("generated logs look as in a terminal", async () => {
  const random = randomOf("terminal")
  for (let number = 0; number < LOGS; number++) {
    const log = generate(random)
    const bytes = Buffer.from(log)
    const emulator = new Emulator()
    await emulator.write(bytes)
    const what = `seed ${SEED}, log ${number}: ${JSON.stringify(log)}`
    const whole = new Page().write(bytes)
    assertSame(whole, emulator, what)
    const split = new Page().write(bytes, () => (number % 5 === 0 ? 1 : 1 + random(40)))
    assert.deepEqual([split.text(), split.bold()], [whole.text(), whole.bold()], what)
  }
})

for (const program of PROGRAMS) {
  test(`the output of ${program} looks as in its terminal, while it runs and at its end`, async () => {
    const random = randomOf("terminal")
    const bytes = recording(program)
    const page = new Page()
    const emulator = new Emulator({ cols: 100, rows: 30 })
    for (let begin = 0; begin < bytes.length; ) {
      const piece = bytes.subarray(begin, (begin += 1 + random(Math.ceil(bytes.length / 20))))
      await emulator.write(piece)
      assertSame(page.write(piece, () => 1 + random(60)), emulator, `seed ${SEED}, after ${begin} bytes`)
    }
  })
}

test("a status line below a scrolling region does not overwrite the log", async () => {
  const status = (text) => `\x1b7\x1b[24;0f${text}\x1b[K\x1b8`
  const lines = Array.from({ length: 60 }, (_, number) => `Unpacking ${number}\n${status(`Progress: ${number}%`)}`)
  const bytes = Buffer.from(`\n\x1b7\x1b[0;23r\x1b8\x1b[1A${lines.join("")}\x1b7\x1b[0;24r\x1b8\x1b[J`)
  const emulator = new Emulator({ rows: 24 })
  await emulator.write(bytes)
  assertSame(new Page().write(bytes), emulator)
})

test("a very long line remains one line", () => {
  const log = `first\n${"long ".repeat(5000)}line\nlast`
  assert.equal(new Page().write(Buffer.from(log), () => 700).text(), log)
})
