// An answer as its stream has it: opens it, and ends it from outside of its writer.

import { headersOf } from "../core/batcher.ts"
import type { Stream } from "../core/credentials.ts"
import { hasProblem, hasStatus } from "../core/failure.ts"
import { GONE, Incarnation, find } from "../core/incarnation.ts"
import { sleep } from "../core/time.ts"
import { directive, endingOf, noteOf, parseDirective, parsed, type Note } from "./blocks.ts"
import { detect, lastBlocks, type Ending } from "./endings.ts"
import { AnswerError } from "./error.ts"
import { Splitter, isEventStream } from "./events.ts"
import { Feed } from "./feed.ts"
import { markerOf } from "./names.ts"
import { readPage, storedPages, type Page } from "./pages.ts"
import type { AnswerFormat as Format } from "./types.ts"

export interface Stored {
  incarnation: Incarnation
  /** The first one. */
  page: Page
  format: Format | undefined
  note?: Note
  /** The content type of an exact answer. */
  exactType?: string
}

export const CONTENT_TYPE = "text/event-stream"

/** Time between the deletion of an answer and the creation of the one that replaces it. */
const REPLACEMENT_MS = 500

/**
 * Time for a writer to notice that it should end, and to close its stream, besides the time of its
 * hook.
 */
const HANDOVER_MS = 2000

/** The body of an append. */
export const join = (blocks: string[]) => `${blocks.join("\n")}\n`

/**
 * Reads the first page of an answer, if it exists. The offset of an incarnation's start finds only
 * that incarnation.
 */
export async function open(
  stream: Stream,
  { format }: { format?: Format },
  offset = "-1",
): Promise<Stored | undefined> {
  try {
    const page = await readPage(stream, offset)
    const incarnation = new Incarnation(stream, page.headers)
    expectAnswer(incarnation)
    const start = describeStart(page.text)
    return { incarnation, page, ...start, format: format ?? start.format }
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

/** The facts in the blocks up to the first data. */
function describeStart(text: string) {
  const end = text.indexOf("\n\n", text.search(/^data: ?[^ "]/m) >>> 0)
  const blocks = new Splitter().push(end < 0 ? text : text.slice(0, end + 2))
  const exactType = blocks.map(parseDirective).find(([word]) => word === "exact")?.[1]
  return {
    note: noteOf(blocks[0] ?? ""),
    exactType,
    format: detect(exactType ? blocks.map(parsed) : blocks),
  }
}

/** Whether a read has found no stream. Any other 404 comes from a wrong URL. */
export const isMissing = (error: unknown) =>
  hasStatus(error, ...GONE) && !hasProblem(error, "not_found")

/** A name that is used by mistake must not close or delete other data. */
export function expectAnswer({ stream, contentType }: Incarnation) {
  if (isEventStream(contentType)) return
  throw new AnswerError(
    "not_event_stream",
    `${stream.url} is not an answer: its type is ${contentType}. It was left as it is`,
  )
}

/** The ending that is stored or asked for, `done` for a plain close, and nothing while it runs. */
export async function outcomeOf({ incarnation, page }: Stored) {
  const splitter = new Splitter()
  let asked
  for await (const { text, isClosed } of storedPages(incarnation.stream, page)) {
    for (const block of splitter.push(text)) {
      const ending = endingOf(block)
      if (ending && parseDirective(block)[0] === ending) return ending
      asked ??= ending
    }
    if (isClosed) return "done"
  }
  return asked
}

export async function hasEnded({ incarnation, page }: Stored) {
  return page.isUpToDate ? page.isClosed : Boolean((await find(incarnation.stream))?.isClosed)
}

/** The ending of a closed answer, or `running`. */
export async function statusOf(stored: Stored) {
  return ((await hasEnded(stored)) && (await outcomeOf(stored))) || "running"
}

/** The reason why the offsets of an incarnation no longer work. Never rejects. */
export async function whyGone({ stream, id }: Pick<Incarnation, "stream" | "id">): Promise<Ending> {
  const look = (sought: Stream) => find({ ...sought, retryMs: 0 }).catch(() => undefined)
  // The name is free for a moment while a waiting question takes it.
  const current =
    (await look(stream)) ??
    (await look(markerOf(stream))) ??
    (await sleep(REPLACEMENT_MS).then(() => look(stream)))
  if (!current) return "lost"
  // The same incarnation has lost data, as after a restore.
  return id && current.id === id ? "failed" : "replaced"
}

/**
 * Closes an answer with its last event. Does nothing if it has ended, or if it no longer ends at
 * `tail`.
 */
export async function end(
  incarnation: Incarnation,
  ending: Ending | "done",
  format: Format | undefined,
  tail?: string,
) {
  const headers = headersOf({
    contentType: incarnation.contentType || CONTENT_TYPE,
    close: true,
    ifMatch: tail,
  })
  const body = ending === "done" ? undefined : join(lastBlocks(ending, format))
  await incarnation.write({ method: "POST", headers, body, accept: [409, ...GONE] })
  Feed.of(incarnation)?.alert()
}

/** Ends a running answer. A writer with a hook gets the time to run it first. */
export async function halt({ incarnation, page, format, note }: Stored, ending: Ending) {
  if (page.isClosed) return
  if (note?.hook && note.writer) {
    // The newer epoch makes the server refuse the next append of the writer.
    const headers = headersOf({
      contentType: incarnation.contentType,
      producer: { id: note.writer, epoch: 1, seq: 0 },
    })
    const reply = await incarnation.write({
      method: "POST",
      headers,
      body: join([directive("ending", ending)]),
      accept: [409, ...GONE],
    })
    Feed.of(incarnation)?.alert()
    const offset = reply.headers.get("stream-next-offset") ?? page.offset
    if (!reply.ok || (await endsWithin(1000 * note.hook + HANDOVER_MS, incarnation, offset))) return
  }
  await end(incarnation, ending, format)
}

async function endsWithin(ms: number, { stream }: Incarnation, offset: string) {
  try {
    for (const deadline = performance.now() + ms; performance.now() < deadline;) {
      const page = await readPage(stream, offset, {
        waitMs: Math.max(1, deadline - performance.now()),
      })
      if (page.isClosed) return true
      offset = page.offset
    }
    return false
  } catch (error) {
    if (isMissing(error)) return true
    throw error
  }
}
