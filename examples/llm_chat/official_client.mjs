// The same chat with the official TypeScript client, in a terminal:
//
//   npm install @durable-streams/client
//   node official_client.mjs http://localhost:4000 chats/1
//
// It shows the chat, and follows a running answer to its end. If the server is killed meanwhile, it fails with an error.

import { stream } from "@durable-streams/client"

const [server, chat] = process.argv.slice(2)
const url = (name) => `${server}/v1/stream/${name}`

const turns = await stream({ url: url(chat), live: "long-poll", json: true })
for (const turn of await turns.json()) {
  if (turn.role === "user") {
    process.stdout.write(`\n> ${turn.text}\n\n`)
    continue
  }
  const answer = await stream({ url: url(turn.stream), offset: "-1", live: "sse" })
  // `textStream()` can drop the last text, and `closed` can resolve before it has arrived.
  await new Promise((resolve, reject) => {
    answer.closed.catch(reject)
    answer.subscribeText(({ text, streamClosed }) => {
      process.stdout.write(text)
      if (streamClosed) resolve()
    })
  })
  process.stdout.write("\n")
}
