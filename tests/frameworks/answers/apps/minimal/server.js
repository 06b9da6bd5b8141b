import { createHash, randomUUID } from "node:crypto"
import { serve } from "@hono/node-server"
import { build } from "esbuild"
import { Hono } from "hono"
import { getCookie, setCookie } from "hono/cookie"
import { AnswerError } from "streamkeeper/answers"
import { load, resume, send, stop } from "./chat.js"

/** Each browser is a user. Return the user of your login here. */
function user(c) {
  const session = getCookie(c, "session")
  return session ? createHash("sha256").update(session).digest("hex").slice(0, 32) : null
}

const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>Chat</title>
<link rel="icon" href="data:,">
<style>
  body { max-width: 40rem; margin: 2rem auto; padding: 0 1rem; font: 1rem/1.5 system-ui }
  p { white-space: pre-wrap }
  .user { margin-left: 25%; padding: 0.5rem 1rem; border-radius: 1rem; background: #e8eef7 }
  [role="status"] { color: #52606d }
  input, button { margin: 0 0.5rem 0.5rem 0; padding: 0.4rem 0.8rem; font: inherit }
  input, button { border: 1px solid #8794a1; border-radius: 0.5rem; background: none }
  input { box-sizing: border-box; width: 100% }
</style>
<main></main>
<script type="module" src="/page.js"></script>`
const bundle = { absWorkingDir: import.meta.dirname, entryPoints: ["page.jsx"], format: "esm", jsx: "automatic" }
let script

const app = new Hono()
app.use("/api/*", (c, next) => (user(c) ? next() : c.text("Open the page first.", 401)))
app.post("/api/chat", (c) => send(c.req.raw, user(c)))
app.get("/api/chat/:id", (c) => load(c.req.param("id"), user(c)))
app.get("/api/chat/:id/stream", (c) => resume(c.req.param("id"), user(c), c.req.raw))
app.post("/api/chat/:id/stop", (c) => stop(c.req.param("id"), user(c)))
app.get("/page.js", async (c) => {
  script ??= build({ ...bundle, bundle: true, minify: true, write: false })
  return c.body((await script).outputFiles[0].text, 200, { "Content-Type": "text/javascript" })
})
app.get("/", (c) => c.redirect(`/${randomUUID()}`))
app.get("/:id", (c) => {
  if (!user(c)) setCookie(c, "session", randomUUID(), { httpOnly: true, sameSite: "Lax", maxAge: 365 * 86400 })
  return c.html(page)
})
// The page shows the text of a response that has failed.
app.onError((error, c) => {
  console.error(error)
  if (!(error instanceof AnswerError)) return c.text("The request failed. The terminal of the chat shows why.", 500)
  if (error.code === "invalid_name") return c.text("A chat cannot have this id.", 400)
  return c.text(`Streamkeeper cannot be used (${error.code}). Check that it runs, STREAM_URL and STREAM_AUTH.`, 503)
})
serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) }, ({ port }) => {
  console.log(`listening on http://127.0.0.1:${port}`)
})
