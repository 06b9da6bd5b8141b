// Bytes, UTF-8 and JSON.

/** An escaped backslash, or half of a surrogate pair. `JSON.stringify` escapes no whole pairs. */
const ESCAPE = /\\(\\|ud[89a-f]..)/g

/** JSON in which halves of surrogate pairs are replaced, as `TextEncoder` and the server do. */
export const toJson = (value: unknown) =>
  JSON.stringify(value)?.replace(ESCAPE, (escape) => (escape === "\\\\" ? escape : "\ufffd"))

/** The object or array that a text is, if any. */
export function parseObject(text: string): Record<string, unknown> | undefined {
  try {
    const value = JSON.parse(text)
    return value && typeof value === "object" ? value : undefined
  } catch {
    return undefined
  }
}

/** The members of a value whose type is unknown. Anything but an object has none. */
export const membersOf = (value: unknown): Record<string, unknown> =>
  typeof value === "object" && value !== null ? (value as Record<string, unknown>) : {}

const encoder = new TextEncoder()

export const byteLength = (text: string) =>
  /[\u0080-\uffff]/.test(text) ? encoder.encode(text).length : text.length

/** Returns a decoder of UTF-8 that keeps a byte order mark. */
export const newDecoder = () => new TextDecoder("utf-8", { ignoreBOM: true })

export function join(pieces: Uint8Array[]) {
  const bytes = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0))
  let at = 0
  for (const piece of pieces) {
    bytes.set(piece, at)
    at += piece.length
  }
  return bytes
}
