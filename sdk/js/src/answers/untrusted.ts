// The limits on what a page may write, which chats and `mergeQuestion` share. A page speaks only for
// its user: never for the application, the model, or a tool that runs on the server. Python's
// untrusted.py has the same rules. No I/O.

import { membersOf } from "../core/text.ts"
import { AnswerError } from "./error.ts"
import type { Message, Part } from "./message.ts"

export const PART_RULE =
  "each part of a question must be text, data, or a file with a data:, http: or https: URL"

const isText = (value: unknown) => typeof value === "string"

const isFileUrl = (url: string) =>
  /^https?:\/\//.test(url) ? URL.canParse(url) : /^data:[^,]*,/.test(url)

/**
 * The stored form of a part of a question. Undefined if it breaks `PART_RULE`. Options for the
 * provider are left out: they could change the message's role, or name the files of other users.
 * @param stored the history, whose questions may have links of any scheme
 */
export function questionPart(part: unknown, stored: readonly Message[]): Part | undefined {
  const members = membersOf(part)
  const { type, text, url, mediaType, filename = null, id = null, data = null } = members
  if (type === "text" && isText(text)) return { type, text }
  const isFile = type === "file" && isText(url) && isText(mediaType) && isText(filename ?? "")
  if (isFile && (isFileUrl(url) || stored.some((message) => hasLink(message, url))))
    return { type, mediaType, ...(filename !== null && { filename }), url }
  if (isText(type) && isText(id ?? "") && type.startsWith("data-"))
    return { type, ...(id !== null && { id }), data }
  return undefined
}

const hasLink = (message: Message, url: string) =>
  message?.role === "user" &&
  Array.isArray(message.parts) &&
  message.parts.some((part) => part?.url === url)

/** @param names the option `browserTools` */
export function checkedTools(names: unknown = []): string[] {
  if (Array.isArray(names) && [...names].every(isText)) return [...names]
  throw new AnswerError("invalid_option", "`browserTools` must be an array of the names of tools")
}

/**
 * The reason why a page must not give a call its result, if there is one.
 * @param call as it is stored
 */
export function problemOfResult(call: Part, browserTools: readonly string[]) {
  const name =
    call.type === "dynamic-tool" ? call.toolName : String(call.type).slice("tool-".length)
  if (isText(name) && browserTools.includes(name)) return undefined
  return `a page cannot send a result of the tool \`${name}\`, because the route does not list it in \`browserTools\``
}

/** Whether the text of an answer comes from a page, so that the model may never have written it. */
export const isUnverified = (message?: Message) =>
  message?.role === "assistant" && membersOf(message.metadata).isUnverified === true
