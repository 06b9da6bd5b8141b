// Waits for a stream that does not exist, and then shows it.

import { follow } from "./streams.js"
import { whileVisible } from "./visible.js"

/** Loads the page again as soon as its stream exists. Rejects if the server refuses the reader. @param {string} url */
export async function reloadWhenCreated(url) {
  await whileVisible((signal) => follow(url, { offset: "now", waitForStream: true, onStatus() {}, signal }).next())
  location.reload()
}
