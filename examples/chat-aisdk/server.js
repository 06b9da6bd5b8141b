// Serves the page and the routes of `chat.js`.

import { serve } from "@hono/node-server"
import { generateId } from "ai"
import { build } from "esbuild"
import { Hono } from "hono"
import { load, resume, send, stop } from "./chat.js"
import { note } from "./model.js"

const { outputFiles } = await build({
  absWorkingDir: import.meta.dirname,
  entryPoints: ["page.jsx"],
  bundle: true,
  format: "esm",
  jsx: "automatic",
  minify: true,
  write: false,
})
const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>Chat</title>
<link rel="icon" href="data:,">
<style>
  body { max-width: 40rem; margin: 2rem auto; padding: 0 1rem; font: 1rem/1.5 system-ui }
  p { white-space: pre-wrap }
  .user { margin-left: 25%; padding: 0.5rem 1rem; border-radius: 1rem; background: #e8eef7 }
  input { width: 80% }
</style>
<small>${note}</small>
<main></main>
<script type="module" src="/page.js"></script>`

const app = new Hono()
app.post("/api/chat", (c) => send(c.req.raw))
app.get("/api/chat/:id", (c) => load(c.req.param("id")))
app.get("/api/chat/:id/stream", (c) => resume(c.req.param("id")))
app.post("/api/chat/:id/stop", (c) => stop(c.req.param("id")))
app.get("/page.js", (c) => c.body(outputFiles[0].text, 200, { "Content-Type": "text/javascript" }))
app.get("/", (c) => c.redirect(`/${generateId()}`))
app.get("/:id", (c) => c.html(page))
// The page shows the text of a response that has failed.
app.onError((error, c) => {
  console.error(error)
  if (error.message !== "fetch failed") return c.text("The request failed. The terminal of the chat shows why.", 500)
  return c.text("Streamkeeper does not answer. Start it, or check STREAM_URL, and reload this page.", 503)
})
serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) }, ({ port }) => {
  console.log(`listening on http://127.0.0.1:${port}`)
})
