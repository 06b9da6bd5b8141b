// Turns the data of a stream into messages, text or bytes.

import { newDecoder } from "../core/text.ts"
import type { Batch } from "./types.ts"

export type Data = Pick<Batch<any>, "messages" | "text" | "bytes"> & { json?: string }

export type Kind = Batch["kind"]

export const NO_BYTES = new Uint8Array()
const utf8 = new TextDecoder()

export const JSON_TYPE = /^application\/json\s*(;|$)/i

/** The server accepts UTF-8 in a stream of ASCII. */
export const UTF_8 = /^(utf-?8|(us-)?ascii)$/i

/**
 * Charsets with one byte for each character. In all others, an offset may lie inside a character
 * without showing it, and decoders disagree.
 */
const SINGLE_BYTE = /^(iso[-_]?8859|latin|windows-125|cp125|koi8)/i

export const dataOf = ({
  messages = [],
  text = "",
  bytes = NO_BYTES,
}: Partial<Data> = {}): Data => ({ messages, text, bytes })

export const isEmpty = ({ messages, text, bytes }: Data) =>
  !messages.length && !text && !bytes.length

/**
 * The prototype of batches, in which each member of another kind throws. An empty value would hide the
 * data. Printing and copying ignore these members.
 *
 * @param type describes that of the stream
 */
export function refusalsOf(kind: Kind, type: string): object {
  const refusals = {}
  for (const member of ["messages", "json", "text", "bytes"]) {
    if (member === kind || (member === "json" && kind === "messages")) continue
    Object.defineProperty(refusals, member, {
      get() {
        const cause = `${this.stream ?? "the stream"} has ${type}`
        throw new TypeError(`${cause}, so its data is in \`${kind}\`, not in \`${member}\``)
      },
    })
  }
  return refusals
}

/** By kind and type. A worker decodes each batch anew, and a prototype costs more than a batch. */
const prototypes: Map<string, object> = new Map()

const MAX_PROTOTYPES = 100

function prototypeOf(kind: Kind, type: string) {
  const key = kind + type
  if (prototypes.size > MAX_PROTOTYPES) prototypes.clear()
  if (!prototypes.has(key)) prototypes.set(key, refusalsOf(kind, `the type ${type}`))
  return prototypes.get(key) as object
}

/** Returns a decoder that keeps a byte order mark, or nothing if the text is delivered as bytes. */
function textDecoder(charset: string = "utf-8") {
  if (UTF_8.test(charset)) return newDecoder()
  if (!SINGLE_BYTE.test(charset)) return undefined
  try {
    return new TextDecoder(charset, { ignoreBOM: true })
  } catch {
    return undefined
  }
}

export function fromBase64(text: string) {
  const binary = atob(text)
  const bytes = new Uint8Array(binary.length)
  for (let at = 0; at < bytes.length; at++) bytes[at] = binary.charCodeAt(at)
  return bytes
}

/** The length of UTF-8 without an incomplete last character. */
export function wholeLength(bytes: Uint8Array) {
  for (let count = 1; count <= 3; count++) {
    const byte = bytes[bytes.length - count]
    // The leading ones of a first byte are the length of its character.
    const length = Math.clz32(~byte << 24)
    if (length !== 1) return length > count ? bytes.length - count : bytes.length
  }
  return bytes.length
}

const mayBeBlank = (message: unknown) => message === null || message === 0

/**
 * Changes the value of each blank in a JSON text. A blank is `null` or `0` followed by spaces, and
 * stored JSON has no other spaces outside of strings. Strings change too, but remain valid.
 */
export const markBlanks = (json: string) => json.replaceAll("null ", "true ").replaceAll("0 ", "1 ")

/**
 * Omits erased messages.
 * @param parseMarked returns the same messages from the text of `markBlanks`
 */
export function withoutBlanks(messages: unknown[], parseMarked: () => unknown[]) {
  if (!messages.some(mayBeBlank)) return messages
  const marked = parseMarked()
  return messages.filter((message, at) => !mayBeBlank(message) || message === marked[at])
}

/** @param json an array */
const parseMessages = (json: string) =>
  withoutBlanks(JSON.parse(json), () => JSON.parse(markBlanks(json)))

/** Decodes the data of one stream, in order. */
export class Content {
  isJson
  kind: Kind
  #prototype
  #decoder: TextDecoder | undefined
  #isRaw

  /** @param isRaw whether all data is delivered as bytes */
  constructor(type: string, isRaw?: boolean) {
    this.#isRaw = isRaw
    this.isJson = JSON_TYPE.test(type)
    const isText = !isRaw && /^text\//i.test(type)
    if (isText) this.#decoder = textDecoder(/charset="?([^";\s]+)/i.exec(type)?.[1])
    this.kind = this.#decoder ? "text" : this.isJson && !isRaw ? "messages" : "bytes"
    this.#prototype = prototypeOf(this.kind, type)
  }

  batchOf(data: Data, offset: string, upToDate: boolean) {
    const { kind } = this
    const { messages, json = "[]" } = data
    const batch =
      kind === "messages"
        ? { kind, messages, json, offset, upToDate }
        : { kind, [kind]: data[kind], offset, upToDate }
    return Object.setPrototypeOf(batch, this.#prototype) as Batch<any>
  }

  beginsInsideCharacter(bytes: Uint8Array) {
    return this.#decoder?.encoding === "utf-8" && bytes[0] >> 6 === 0b10
  }

  /** An incomplete character waits for the next call, unless this is the last one. */
  decode(bytes: Uint8Array, isLast: boolean) {
    if (this.#decoder) {
      const text = this.#decoder.decode(bytes, { stream: true })
      return dataOf({ text: isLast ? text + this.#decoder.decode() : text })
    }
    return this.isJson ? this.fromArrays([utf8.decode(bytes)]) : dataOf({ bytes })
  }

  /** @param arrays the data of a JSON stream, from one page or several events */
  fromArrays(arrays: string[]) {
    const filled = arrays.map((array) => array.trim()).filter((array) => !/^(\[\s*])?$/.test(array))
    if (!filled.length) return dataOf()
    const json = filled.reduce((all, next) => `${all.slice(0, -1)},${next.slice(1)}`)
    if (this.#isRaw) return dataOf({ bytes: new TextEncoder().encode(json) })
    return { ...dataOf({ messages: parseMessages(json) }), json }
  }
}
