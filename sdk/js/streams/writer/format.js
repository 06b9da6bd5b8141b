// @ts-check
// Turns the messages of a writer into the bodies of appends.
"use strict"

const { byteLength, join } = require("../../client/text.js")
const { Content } = require("../content.js")

/** @typedef {string | Uint8Array} Data */

/**
 * @typedef {object} Format
 * @property {string} contentType
 * @property {(message: unknown) => Data} encode throws a `TypeError` for a message that does not fit
 * @property {(messages: Data[]) => { text?: string, bytes?: Uint8Array }} bodyOf
 */

/** The server accepts UTF-8 in a stream of ASCII. */
const OTHER_CHARSET = /charset=(?!"?(utf-?8|(us-)?ascii))/i

const encoder = new TextEncoder()

/** @param {unknown} message */
const isBinary = (message) => ArrayBuffer.isView(message) || message instanceof ArrayBuffer

/** @param {unknown} message */
function encodeJson(message) {
  if (isBinary(message)) throw new TypeError("a JSON stream takes no bytes. Set `contentType`")
  const json = JSON.stringify(message)
  if (json === undefined) throw new TypeError(`a message of the type ${typeof message} is not JSON`)
  return json
}

/**
 * @param {unknown} message
 * @param {boolean} takesStrings
 * @returns {Data}
 */
function encodePlain(message, takesStrings) {
  if (typeof message === "string" && takesStrings) return message
  // The caller may reuse its buffer.
  if (message instanceof Uint8Array) return new Uint8Array(message)
  const expected = takesStrings ? "a string or a Uint8Array" : "a Uint8Array, as it is not UTF-8"
  throw new TypeError(`a message of this stream must be ${expected}`)
}

/** @param {Data[]} messages */
function plainBodyOf(messages) {
  if (messages.every((data) => typeof data === "string"))
    return { text: messages.join("") || undefined }
  const bytes = join(
    messages.map((data) => (typeof data === "string" ? encoder.encode(data) : data)),
  )
  return { bytes: bytes.length ? bytes : undefined }
}

/**
 * @param {string} contentType
 * @returns {Format}
 */
function formatOf(contentType) {
  if (new Content(contentType).isJson)
    return { contentType, encode: encodeJson, bodyOf: (all) => ({ text: `[${all.join(",")}]` }) }
  const takesStrings = !OTHER_CHARSET.test(contentType)
  return {
    contentType,
    encode: (message) => encodePlain(message, takesStrings),
    bodyOf: plainBodyOf,
  }
}

/**
 * The bytes of a message with a separator, so that empty messages fill the buffer too.
 * @param {Data} data
 */
const sizeOf = (data) => 1 + (typeof data === "string" ? byteLength(data) : data.length)

module.exports = { formatOf, sizeOf }
