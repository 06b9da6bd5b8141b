// The `Tab` of the Rust test kit. Opens the URL in its argument. Then evaluates each line of its input in the page,
// and prints the result as a line of JSON.

import { createInterface } from "node:readline"
import { endBrowser, open } from "./kit.mjs"

try {
  const page = await open(process.argv[2])
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(String(await page.evaluate(line))))
  }
} finally {
  await endBrowser()
}
