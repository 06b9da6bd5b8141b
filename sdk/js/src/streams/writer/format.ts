// Turns the messages of a writer into the bodies of appends.

import { byteLength, join, membersOf } from "../../core/text.ts"
import { Content } from "../content.ts"

export type Data = string | Uint8Array

export interface Format {
  contentType: string
  /** Throws a `TypeError` for a message that does not fit. */
  encode: (message: unknown) => Data
  bodyOf: (messages: Data[]) => { text?: string; bytes?: Uint8Array }
}

/** The server accepts UTF-8 in a stream of ASCII. */
const OTHER_CHARSET = /charset=(?!"?(utf-?8|(us-)?ascii))/i

/** The server refuses a whole append for one message with more levels of arrays and objects. */
const MAX_DEPTH = 126

const OPAQUE_TAG = /^\[object (Error|Map|Set|WeakMap|WeakSet|Promise)\]$/

const encoder = new TextEncoder()

const isBinary = (message: unknown) => ArrayBuffer.isView(message) || message instanceof ArrayBuffer

/** The name of a value's class, if `JSON.stringify` would drop its content without an error. */
function opaqueClassOf(value: unknown) {
  if (typeof value !== "object" || !value || value.constructor === Object) return undefined
  if (typeof membersOf(value).toJSON === "function") return undefined
  if (value instanceof Error) return "Error"
  // Unlike `instanceof`, the tag also recognizes the values of another realm.
  return OPAQUE_TAG.exec(Object.prototype.toString.call(value))?.[1]
}

/** Counts no further than just beyond `MAX_DEPTH`. */
function occurrences(json: string, bracket: string) {
  let count = 0
  for (let at = -1; count <= MAX_DEPTH && (at = json.indexOf(bracket, at + 1)) >= 0;) count++
  return count
}

function isTooDeep(json: string) {
  if (json.length <= 2 * MAX_DEPTH) return false
  if (occurrences(json, "[") + occurrences(json, "{") <= MAX_DEPTH) return false
  let depth = 0
  let isInString = false
  for (let at = 0; at < json.length && depth <= MAX_DEPTH; at++) {
    const character = json[at]
    if (character === '"') isInString = !isInString
    else if (character === "\\") at++
    else if (isInString) continue
    else if (character === "[" || character === "{") depth++
    else if (character === "]" || character === "}") depth--
  }
  return depth > MAX_DEPTH
}

function stringify(message: unknown) {
  try {
    return JSON.stringify(message)
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause
    throw new TypeError("a message is too deep or too long for JSON", { cause })
  }
}

function encodeJson(message: unknown) {
  if (isBinary(message)) throw new TypeError("a JSON stream takes no bytes. Set `contentType`")
  const opaque = opaqueClassOf(message)
  if (opaque) throw new TypeError(`a message of the class ${opaque} would lose its content in JSON`)
  const json = stringify(message)
  if (json === undefined) throw new TypeError(`a message of the type ${typeof message} is not JSON`)
  if (isTooDeep(json))
    throw new TypeError(`a message must not be nested deeper than ${MAX_DEPTH} levels`)
  return json
}

function encodePlain(message: unknown, takesStrings: boolean): Data {
  if (typeof message === "string" && takesStrings) return message
  // The caller may reuse its buffer.
  if (message instanceof Uint8Array) return new Uint8Array(message)
  const expected = takesStrings ? "a string or a Uint8Array" : "a Uint8Array, as it is not UTF-8"
  throw new TypeError(`a message of this stream must be ${expected}`)
}

function plainBodyOf(messages: Data[]) {
  if (messages.every((data) => typeof data === "string"))
    return { text: messages.join("") || undefined }
  const bytes = join(
    messages.map((data) => (typeof data === "string" ? encoder.encode(data) : data)),
  )
  return { bytes: bytes.length ? bytes : undefined }
}

export function formatOf(contentType: string): Format {
  if (new Content(contentType).isJson)
    return { contentType, encode: encodeJson, bodyOf: (all) => ({ text: `[${all.join(",")}]` }) }
  const takesStrings = !OTHER_CHARSET.test(contentType)
  return {
    contentType,
    encode: (message) => encodePlain(message, takesStrings),
    bodyOf: plainBodyOf,
  }
}

/** Where it exists, the native function is several times faster. */
const utf8Length: (text: string) => number = globalThis.Buffer?.byteLength ?? byteLength

/** The bytes of a message with a separator, so that empty messages fill the buffer too. */
export const sizeOf = (data: Data) =>
  1 + (typeof data === "string" ? utf8Length(data) : data.length)

function endsWithHalf(text: string) {
  const last = text.charCodeAt(text.length - 1)
  return last >= 0xd800 && last <= 0xdbff
}

/** Keeps the first half of a surrogate pair for the next message. UTF-8 cannot encode it alone. */
export class Halves {
  /** Text that ends with such a half. */
  #kept = ""
  /** The number of whole messages in it. */
  heldCalls = 0

  /** Keeps a whole message if it leaves a character incomplete. Returns whether it has done so. */
  hold(data: Data) {
    if (typeof data !== "string" || !endsWithHalf(data || this.#kept)) return false
    this.#kept += data
    this.heldCalls++
    return true
  }

  join(data: Data): Data {
    if (typeof data !== "string")
      return this.#kept ? join([encoder.encode(this.take()), data]) : data
    const text = this.take() + data
    if (!endsWithHalf(text)) return text
    this.#kept = text.slice(-1)
    return text.slice(0, -1)
  }

  /** Removes the text that waits, if there is any. */
  take() {
    const kept = this.#kept
    this.#kept = ""
    this.heldCalls = 0
    return kept
  }
}
