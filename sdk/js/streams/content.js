// @ts-check
// Turns the data of a stream into messages, text or bytes.
"use strict"

const { newDecoder } = require("../client/text.js")

/** @typedef {import("./index").Content<any> & { json?: string }} Data */

const NO_BYTES = new Uint8Array()
const utf8 = new TextDecoder()

/** The server accepts UTF-8 in a stream of ASCII. */
const UTF_8 = /^(utf-?8|(us-)?ascii)$/i

/**
 * Charsets with one byte for each character. In all others, an offset may lie inside a character
 * without showing it, and decoders disagree.
 */
const SINGLE_BYTE = /^(iso[-_]?8859|latin|windows-125|cp125|koi8)/i

/**
 * @param {Partial<Data>} [data]
 * @returns {Data}
 */
const dataOf = ({ messages = [], text = "", bytes = NO_BYTES } = {}) => ({ messages, text, bytes })

/** @param {Data} data */
const isEmpty = ({ messages, text, bytes }) => !messages.length && !text && !bytes.length

/**
 * Returns a decoder that keeps a byte order mark, or nothing if the text is delivered as bytes.
 * @param {string} [charset]
 */
function textDecoder(charset = "utf-8") {
  if (UTF_8.test(charset)) return newDecoder()
  if (!SINGLE_BYTE.test(charset)) return undefined
  try {
    return new TextDecoder(charset, { ignoreBOM: true })
  } catch {
    return undefined
  }
}

/** @param {string} text */
function fromBase64(text) {
  const binary = atob(text)
  const bytes = new Uint8Array(binary.length)
  for (let at = 0; at < bytes.length; at++) bytes[at] = binary.charCodeAt(at)
  return bytes
}

/**
 * The length of UTF-8 without an incomplete last character.
 * @param {Uint8Array} bytes
 */
function wholeLength(bytes) {
  for (let count = 1; count <= 3; count++) {
    const byte = bytes[bytes.length - count]
    // The leading ones of a first byte are the length of its character.
    const length = Math.clz32(~byte << 24)
    if (length !== 1) return length > count ? bytes.length - count : bytes.length
  }
  return bytes.length
}

/** @param {unknown} message */
const mayBeBlank = (message) => message === null || message === 0

/**
 * Changes the value of each blank in a JSON text. A blank is `null` or `0` followed by spaces, and
 * stored JSON has no other spaces outside of strings. Strings change too, but remain valid.
 * @param {string} json
 */
const markBlanks = (json) => json.replaceAll("null ", "true ").replaceAll("0 ", "1 ")

/**
 * Omits erased messages.
 * @param {unknown[]} messages
 * @param {() => unknown[]} parseMarked returns the same messages from the text of `markBlanks`
 */
function withoutBlanks(messages, parseMarked) {
  if (!messages.some(mayBeBlank)) return messages
  const marked = parseMarked()
  return messages.filter((message, at) => !mayBeBlank(message) || message === marked[at])
}

/** @param {string} json an array */
const parseMessages = (json) => withoutBlanks(JSON.parse(json), () => JSON.parse(markBlanks(json)))

/** Decodes the data of one stream, in order. */
class Content {
  /** @type {TextDecoder | undefined} */
  #decoder
  #isRaw

  /**
   * @param {string} type
   * @param {boolean} [isRaw] whether all data is delivered as bytes
   */
  constructor(type, isRaw) {
    this.#isRaw = isRaw
    this.isJson = /^application\/json\s*(;|$)/i.test(type)
    const isText = !isRaw && /^text\//i.test(type)
    if (isText) this.#decoder = textDecoder(/charset="?([^";\s]+)/i.exec(type)?.[1])
    this.isUndecodedText = isText && !this.#decoder
  }

  /** @param {Uint8Array} bytes */
  beginsInsideCharacter(bytes) {
    return this.#decoder?.encoding === "utf-8" && bytes[0] >> 6 === 0b10
  }

  /**
   * An incomplete character waits for the next call, unless this is the last one.
   * @param {Uint8Array} bytes
   * @param {boolean} isLast
   */
  decode(bytes, isLast) {
    if (this.#decoder) {
      const text = this.#decoder.decode(bytes, { stream: true })
      return dataOf({ text: isLast ? text + this.#decoder.decode() : text })
    }
    return this.isJson ? this.fromArrays([utf8.decode(bytes)]) : dataOf({ bytes })
  }

  /** @param {string[]} arrays the data of a JSON stream, from one page or several events */
  fromArrays(arrays) {
    const filled = arrays.map((array) => array.trim()).filter((array) => !/^(\[\s*])?$/.test(array))
    if (!filled.length) return dataOf()
    const json = filled.reduce((all, next) => `${all.slice(0, -1)},${next.slice(1)}`)
    if (this.#isRaw) return dataOf({ bytes: new TextEncoder().encode(json) })
    return { ...dataOf({ messages: parseMessages(json) }), json }
  }
}

exports.Content = Content
exports.NO_BYTES = NO_BYTES
exports.UTF_8 = UTF_8
exports.dataOf = dataOf
exports.fromBase64 = fromBase64
exports.isEmpty = isEmpty
exports.markBlanks = markBlanks
exports.wholeLength = wholeLength
exports.withoutBlanks = withoutBlanks
