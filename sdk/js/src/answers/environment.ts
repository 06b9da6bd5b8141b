// The address of the server and its key, as all entry points read them from the environment.

import type { Credentials } from "../core/credentials.ts"
import { host } from "../core/host.ts"
import { AnswerError } from "./error.ts"

const NOT_SENT =
  "STREAM_AUTH was not sent, because it belongs to the server of STREAM_URL, which is another " +
  "one. Pass this server's key in the options"

const variable = (name: "STREAM_URL" | "STREAM_AUTH") => host.process?.env?.[name] || undefined

export const defaultUrl = () => variable("STREAM_URL")

/**
 * The credentials of each request to a server. If STREAM_URL is set, only its scheme, host and port
 * receive STREAM_AUTH. sdk/cases/keys.json has the cases.
 */
export function accessTo(
  url: string,
  { auth, headers: given, fetch }: Partial<Credentials> & { auth?: string },
): Credentials {
  if (fetch !== undefined && typeof fetch !== "function")
    throw new AnswerError("invalid_option", "`fetch` must be a function")
  const key = variable("STREAM_AUTH")
  const isOwn = URL.parse(defaultUrl() ?? url)?.origin === URL.parse(url)?.origin
  const headers = allHeaders(auth ?? (isOwn ? key : undefined), given)
  const isWithheld = key && !isOwn && !headers.authorization
  return { headers, fetch, whyNoKey: isWithheld ? NOT_SENT : "the key is missing or wrong" }
}

function allHeaders(auth: string | undefined, given?: Record<string, string>) {
  try {
    const headers = fixedHeaders(given)
    if (auth && !headers.has("authorization"))
      headers.set("authorization", `Bearer ${auth.trim().replace(/^Bearer /, "")}`)
    return Object.fromEntries(headers)
  } catch {
    // The cause would quote the key.
    throw new AnswerError(
      "invalid_option",
      "`auth`, STREAM_AUTH or `headers` contains characters that are invalid in a header",
    )
  }
}

let hasWarned = false

/**
 * The option `headers`. Browser clients accept a function there, so users try one here too.
 * `Headers` would ignore it, or send its source as a value.
 */
function fixedHeaders(given?: Record<string, string>) {
  const values = [given, ...Object.values(given ?? {})]
  if (!hasWarned && values.some((value) => typeof value === "function")) {
    hasWarned = true
    console.warn(
      "streamkeeper: the option `headers` contains a function, which is never called. " +
        "Pass an object whose values are strings",
    )
  }
  return new Headers(given)
}
