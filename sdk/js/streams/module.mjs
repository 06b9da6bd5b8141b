// `streamkeeper/streams` for bundlers, which drop the lines that a page does not import.

export { StreamError, follow, followMany } from "./readers.js"
export { openWriter } from "./writer/index.js"
export { work } from "./worker/index.js"
