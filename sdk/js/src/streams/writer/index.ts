// A writer that stores each message once and in order, for browsers and servers.
//
// `claim.ts` binds the writer to one incarnation of its stream, and starts an epoch of its producer.
// `sender.ts` then numbers the appends, and repeats each until the server answers; `link.ts` decides
// what a failure means. An append carries the count of all messages so far as its note, so the next
// claim learns exactly what is stored.

import { StreamError, streamErrorOf } from "../error.ts"
import type { Renewable } from "../types.ts"
import { claim } from "./claim.ts"
import { formatOf, type Format } from "./format.ts"
import { Link } from "./link.ts"
import { Sender } from "./sender.ts"
import type { Writer, WriterOptions } from "./types.ts"

export { StreamError } from "../error.ts"

/** Text that a header carries unchanged. */
const HEADER_VALUE = /^[!-~]([ -~]*[!-~])?$/

const isHeaderValue = (value: unknown) => typeof value === "string" && HEADER_VALUE.test(value)

/** Refuses the mistakes that no retry can correct. */
function settingsOf({ name, replay, contentType = "application/json", ttl }: WriterOptions) {
  if (name !== undefined && !isHeaderValue(name))
    throw new TypeError("`name` must be printable ASCII, without spaces at its ends")
  if (replay && !name) throw new TypeError("`replay` needs a `name`, whose appends are counted")
  if (!isHeaderValue(contentType))
    throw new TypeError('`contentType` must be a type such as "text/plain"')
  if (ttl !== undefined && !(Number.isInteger(ttl) && ttl > 0))
    throw new TypeError("`ttl` must be a whole number of seconds above 0")
  return { name, replay, contentType, ttl }
}

/** The signals of React Native have no reason. */
const reasonOf = (signal: AbortSignal | undefined) =>
  signal?.reason ?? Object.assign(new Error("The writer was aborted."), { name: "AbortError" })

class OpenWriter implements Writer {
  #sender
  #encode
  #toSkip
  #refusal
  #ending: { closes: boolean; done: Promise<void> } | undefined

  constructor(
    sender: Sender,
    {
      encode,
      toSkip,
      refusal,
    }: { encode: Format["encode"]; toSkip: number; refusal: () => StreamError },
  ) {
    this.#sender = sender
    this.#encode = encode
    this.#toSkip = toSkip
    this.#refusal = refusal
  }

  get count() {
    return this.#sender.count
  }

  async append(message: unknown) {
    const sender = this.#sender
    sender.check()
    if (this.#ending) throw this.#refusal()
    // A message that was refused in the last run has not counted, so it is refused again.
    const data = this.#encode(message)
    if (this.#toSkip) return void this.#toSkip--
    sender.add(data)
    if (sender.isFull) await sender.ready()
  }

  flush() {
    return this.#sender.flush()
  }

  async close() {
    this.#ending ??= { closes: true, done: this.#end(true) }
    await this.#ending.done
    if (!this.#ending.closes) throw this.#refusal()
  }

  detach() {
    this.#ending ??= { closes: false, done: this.#end(false) }
    return this.#ending.done
  }

  async #end(closes: boolean) {
    try {
      await this.#sender.flush()
      if (closes) await this.#sender.close()
    } finally {
      this.#sender.abandon()
    }
  }
}

/**
 * Opens a writer that stores each message once and in order, or throws a {@link StreamError}. It
 * creates the stream if that is missing, and never writes to a later stream of the same name.
 *
 * ```js
 * const writer = await openWriter("http://localhost:4437/v1/stream/news")
 * await writer.append({ title: "Hello" })
 * await writer.close()
 * ```
 *
 * Only the server's own refusal, or a proxy's 413, ends it. It retries every other failure without
 * a limit, after a pause of up to 4 s plus the response's `Retry-After`.
 *
 * A page without a bundler loads the file `streams/writer.mjs`.
 *
 * @throws TypeError if `url` or an option is invalid.
 */
export async function openWriter<Message = unknown>(
  url: Renewable<string | URL>,
  options: WriterOptions = {},
): Promise<Writer<Message>> {
  const { signal } = options
  const settings = settingsOf(options)
  const format = formatOf(settings.contentType)
  const link = new Link(url, options)
  let sender: Sender | undefined
  const stop = () => (sender ? sender.stop(reasonOf(signal)) : link.abort(reasonOf(signal)))
  signal?.addEventListener("abort", stop)
  link.signal.addEventListener("abort", () => signal?.removeEventListener("abort", stop))
  try {
    if (signal?.aborted) throw reasonOf(signal)
    const claimed = await claim(link, settings)
    if (signal?.aborted) throw reasonOf(signal)
    sender = new Sender(link, claimed, format)
  } catch (error) {
    link.abort()
    throw streamErrorOf(error)
  }
  return new OpenWriter(sender, {
    encode: format.encode,
    toSkip: settings.replay ? Number(sender.count) : 0,
    refusal: () => new StreamError(link.failure("closed", "this writer has ended")),
  })
}
