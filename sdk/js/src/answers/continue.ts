// Continues a response for `resumableFetch`, and only with the same answer.

import type { Stream } from "../core/credentials.ts"
import { CatchUp, type Target } from "./catch-up.ts"
import { MESSAGES, type Ending } from "./endings.ts"
import { Splitter } from "./events.ts"
import { NO_STORE } from "./http.ts"
import type { Settings } from "./options.ts"
import { storedPages } from "./pages.ts"
import { HEADER, checksum } from "./position.ts"
import { presenterFor, respond } from "./serve.ts"
import { CONTENT_TYPE, hasEnded, open, whyGone, type Stored } from "./stored.ts"

export async function continueAt(target: Target, stream: Stream, given: Settings) {
  const settings = { ...given, lastEvent: given.lastEvent && remembering(given.lastEvent) }
  const stored = await open(stream, settings)
  if (!stored) return gone(await whyGone({ stream, id: target.answer }), settings)
  if (stored.incarnation.id !== target.answer) return gone("replaced", settings)
  const catchUp = new CatchUp(target, stored.exactType ?? CONTENT_TYPE)
  const end = (await hasEnded(stored)) ? await describeEnd(stored, settings, target) : " open"
  const position = `${target.answer}:${target.count}:${target.sum} ${end}`
  return respond(stored, settings, { catchUp, position })
}

/** The header and the body must agree on the application's last event. */
function remembering(
  lastEvent: NonNullable<Settings["lastEvent"]>,
): (ending: Ending) => string | undefined {
  const texts = new Map()
  return (ending) => {
    if (!texts.has(ending)) texts.set(ending, lastEvent(ending))
    return texts.get(ending)
  }
}

function gone(ending: Ending, { lastEvent }: Settings) {
  // Otherwise a body that has ended normally may have been whole, or have had its last event.
  const explanation = ending === "replaced" && !lastEvent ? MESSAGES.replaced : null
  return new Response(explanation, { status: 410, headers: { ...NO_STORE, [HEADER]: ending } })
}

/**
 * The last two fields of the header, for an answer that has ended: the code if the body breaks on
 * purpose, and the sum at which the client has all that it can receive. With them, the client
 * distinguishes the end of the body from one that a proxy or the network has caused.
 */
async function describeEnd(stored: Stored, settings: Settings, client: Target) {
  const type = stored.exactType ?? CONTENT_TYPE
  const presenter = presenterFor(stored, settings)
  const catchUp = new CatchUp(client, type)
  const splitter = new Splitter()
  let textSum = 0
  let total = 0
  for await (const page of storedPages(stored.incarnation.stream, stored.page)) {
    for (const block of splitter.push(page.text)) {
      const text = presenter.pushBlock(block)
      catchUp.push(text)
      total += checksum(text, type)
      if (!presenter.ending) textSum = total
    }
  }
  const hasOtherText = catchUp.isClientAhead
  if (hasOtherText && !presenter.ending) presenter.endUnstored()
  if (presenter.ending && presenter.mayBeText) return `${presenter.ending} ${textSum}`
  // That text may be the application's last event, which can differ each time.
  return ` ${hasOtherText && presenter.isExact && presenter.hasOwnEnd ? client.sum : total}`
}
