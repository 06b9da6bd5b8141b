/**
 * Converts a chat's history to the prompt of a model, for `keep` and for chats. It does no I/O.
 *
 * @module
 */

export {
  markEnding,
  type EndingMetadata,
  type EndingOptions,
  type RouteOptions,
  type MergedOptions,
} from "./ending.ts"
export { isRefusal } from "./errors.ts"
export { toPrompt, type PromptMessage, type PromptOptions } from "./turns.ts"
