// The metadata of one run, such as its usage. A message merges the metadata of all its runs, so it
// cannot show which run has used the tokens.

import { isObject, merge } from "./json.ts"

const CARRIERS: unknown[] = ["start", "finish", "message-metadata"]

/**
 * The merged `messageMetadata` of events. Undefined if there is none.
 * @param earlier the result for the events before these
 */
export function metadataOf(events: unknown[], earlier?: unknown) {
  let metadata = earlier
  for (const event of events) {
    const change = isObject(event) && CARRIERS.includes(event.type) ? event.messageMetadata : null
    if (change !== undefined && change !== null) metadata = merge(metadata, change)
  }
  return metadata
}
