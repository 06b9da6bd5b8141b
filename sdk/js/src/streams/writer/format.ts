// Turns the messages of a writer into the bodies of appends.

import { byteLength, join } from "../../core/text.ts"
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

const encoder = new TextEncoder()

const isBinary = (message: unknown) => ArrayBuffer.isView(message) || message instanceof ArrayBuffer

function encodeJson(message: unknown) {
  if (isBinary(message)) throw new TypeError("a JSON stream takes no bytes. Set `contentType`")
  const json = JSON.stringify(message)
  if (json === undefined) throw new TypeError(`a message of the type ${typeof message} is not JSON`)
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

/** The bytes of a message with a separator, so that empty messages fill the buffer too. */
export const sizeOf = (data: Data) =>
  1 + (typeof data === "string" ? byteLength(data) : data.length)
