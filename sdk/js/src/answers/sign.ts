// Signs URLs as `streamkeeper sign` does. docs/reference/security.md specifies the signed text.

import { AnswerError } from "./error.ts"

/** Parameters that only shape the response. The holder of a URL may change them. */
const UNSIGNED = [
  "offset",
  "live",
  "cursor",
  "timeout",
  "missing",
  "closed",
  "keep-alive",
  "page-size",
  "epochs",
  "message-offsets",
  "view",
]

const encoder = new TextEncoder()

/**
 * Signs the URL of a stream, so that a browser can use it without a key.
 *
 * `sign(answers.url(name) + "?offset=-1&live=raw", key, 600)` lets a browser read an answer directly
 * from the server. Such a browser does not reconnect, or notice if the worker dies.
 *
 * @param key an API key that was created with `--sign`
 * @param expires seconds from now, or a date
 * @param method default: `GET`
 */
export async function sign(
  url: string | URL,
  key: string,
  expires: number | Date,
  method: string = "GET",
): Promise<string> {
  key = String(key).trim()
  const id = /^sk_([0-9a-f]{12})_[\w-]{43}$/.exec(key)?.[1]
  if (!id)
    throw new AnswerError(
      "invalid_option",
      "the key must have the form sk_ID_SECRET, as `streamkeeper key create --sign` prints it",
    )
  const seconds = Math.floor(
    expires instanceof Date ? expires.getTime() / 1000 : Date.now() / 1000 + expires,
  )
  if (
    !(expires instanceof Date || typeof expires === "number") ||
    !Number.isSafeInteger(seconds) ||
    seconds < 0
  ) {
    throw new AnswerError(
      "invalid_option",
      `\`expires\` must be a number of seconds from now, or a Date, not ${expires}`,
    )
  }
  const signed = new URL(url)
  if (signed.searchParams.has("ds-key"))
    throw new AnswerError("invalid_option", "the URL is already signed")
  const live = signed.searchParams.get("live") === "sse" ? "&ds-live=sse" : ""
  signed.search += `${signed.search && "&"}ds-key=${id}&ds-expires=${seconds}&ds-v=2${live}`

  const verb = method.toUpperCase().replace(/^HEAD$/, "GET")
  const text = [
    verb,
    canonical(signed.pathname).replaceAll("%2F", "/"),
    parameters(signed.search.slice(1)),
  ].join("\n")
  const signature = await hmac(await hmac(encoder.encode(key), "streamkeeper signed url v1"), text)
  const base64 = btoa(String.fromCharCode(...signature))
  signed.search += `&ds-signature=${base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")}`
  return signed.href
}

/** The signed parameters of a query, sorted. */
function parameters(query: string) {
  const pairs = query.replaceAll("+", " ").split("&").filter(Boolean)
  return pairs
    .map((pair) => pair.split("="))
    .map(([name, ...value]) => [canonical(name), canonical(value.join("="))])
    .filter(([name]) => !UNSIGNED.includes(name))
    .map((pair) => pair.join("="))
    .sort()
    .join("&")
}

/** Writes each byte in one way. The text is part of a parsed URL, so it is ASCII. */
function canonical(text: string) {
  return text.replace(/%([0-9a-f]{2})|[^\w.~-]/gi, (found, hex) => {
    const byte = hex ? Number.parseInt(hex, 16) : found.charCodeAt(0)
    const letter = String.fromCharCode(byte)
    return /[\w.~-]/.test(letter) ? letter : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`
  })
}

async function hmac(secret: Uint8Array<ArrayBuffer>, text: string) {
  const key = await crypto.subtle.importKey(
    "raw",
    secret,
    { name: "HMAC", hash: "SHA-256" },
    false,
    ["sign"],
  )
  return new Uint8Array(await crypto.subtle.sign("HMAC", key, encoder.encode(text)))
}
