// Opens a writer, and implements its public methods.

import { StreamError, streamErrorOf } from "../error.ts"
import type { Renewable } from "../types.ts"
import { claim, type Fence } from "./claim.ts"
import { formatOf, type Format } from "./format.ts"
import { Link } from "./link.ts"
import { Sender } from "./sender.ts"
import type { Writer, WriterOptions } from "./types.ts"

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

/** Opens the writer of an application, or with a fence that of a worker's handler. */
export async function open<Message = unknown>(
  url: Renewable<string | URL>,
  options: WriterOptions,
  fence?: Fence,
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
    const claimed = await claim(link, { ...settings, fence })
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
