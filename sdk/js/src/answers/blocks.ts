// The blocks that the package adds to a stored answer. sdk/FORMAT.md specifies them.

import { parseObject, toJson } from "../core/text.ts"
import { isEnding } from "./endings.ts"
import { Splitter } from "./events.ts"

/** `hook` is the time limit of `onEnd`, in seconds. `ahead` is the option `runAhead`. */
export type Note = { writer?: string; key?: string | null; hook?: number; ahead?: boolean }

export const OPENER = ": streamkeeper\n"
export const HEARTBEAT = ": heartbeat\n"
/** Precedes the application's own error event. */
export const FAILURE = ": streamkeeper failed\n"
/** Marks an exact last event that is not stored. Only `resumableFetch` receives it. */
export const UNSTORED = ": streamkeeper unstored\n"
/** These enclose a body with comments. Only `resumableFetch` receives them. */
export const BODY_BEGINS = ": streamkeeper body begins\n"
export const BODY_ENDS = ": streamkeeper body ends\n"
const WRAPPER = "event: streamkeeper\ndata: "

export const directive = (word: "note" | "exact" | "ending", value: string) =>
  `: streamkeeper ${word} ${value}\n`

/** The word and the value of a directive. A last event has its code as the word. */
export const parseDirective = (block: string): (string | undefined)[] =>
  /^: streamkeeper (\w+) ?([^\n]*)/.exec(block)?.slice(1) ?? []

export const noteBlock = (note: Note) => directive("note", toJson(note))

export function noteOf(block: string): Note | undefined {
  const [word, value = ""] = parseDirective(block)
  return word === "note" ? parseObject(value) : undefined
}

/** The ending that a block stores, or asks the writer for. */
export function endingOf(block: string) {
  const [word, value] = parseDirective(block)
  const code = word === "ending" ? value : word
  return isEnding(code) ? code : undefined
}

/** The block that stands for any text in an exact answer. */
export const wrap = (text: string) => `${WRAPPER}${JSON.stringify(text)}\n`

/**
 * Python stores each byte that is not UTF-8 as a lone surrogate. A position counts such bytes as a
 * browser decodes them.
 */
const decodeEscapedBytes = (text: string) =>
  text.replace(/[\udc80-\udcff]+/gu, (escaped) =>
    new TextDecoder().decode(Uint8Array.from(escaped, (byte) => byte.charCodeAt(0) - 0xdc00)),
  )

/** The text that a block of an exact answer stands for. */
export const unwrap = (block: string): string =>
  block.startsWith(WRAPPER)
    ? decodeEscapedBytes(JSON.parse(block.slice(WRAPPER.length)))
    : `${block}\n`

/** A block of an exact answer as a client parses it. */
export const parsed = (block: string) =>
  new Splitter().push(unwrap(block).replace(/^\ufeff/, ""))[0] ?? ""
