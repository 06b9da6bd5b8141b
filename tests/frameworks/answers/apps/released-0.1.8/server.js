import { createHash, randomUUID } from "node:crypto"
import { serve } from "@hono/node-server"
import { build } from "esbuild"
import { Hono } from "hono"
import { getCookie, setCookie } from "hono/cookie"
import { AnswerError, shutdown } from "streamkeeper/answers"
import { load, resume, send, stop } from "./chat.js"

/** Each browser is a user. Return the user of your login here. */
function user(c) {
  const session = getCookie(c, "session")
  return session ? createHash("sha256").update(session).digest("hex").slice(0, 32) : null
}

const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Chat</title>
<link rel="icon" href="data:,">
<style>
  body { max-width: 40rem; margin: 2rem auto; padding: 0 1rem; font: 1rem/1.5 system-ui }
  p { white-space: pre-wrap }
  .user { margin-left: 25%; padding: 0.5rem 1rem; border-radius: 1rem; background: #e8eef7 }
  small, [role="status"] { color: #52606d }
  [role="alert"] { color: #b42318 }
  input, button { margin: 0 0.5rem 0.5rem 0; padding: 0.4rem 0.8rem; font: inherit }
  input, button { border: 1px solid #8794a1; border-radius: 0.5rem; background: none }
  input { box-sizing: border-box; width: 100% }
</style>
<main></main>
<script type="module" src="/page.js"></script>`
const contents = `
  import { createRoot } from "react-dom/client"
  import Page from "./page.jsx"
  createRoot(document.querySelector("main")).render(<Page id={location.pathname.slice(1)} />)`
const bundle = { stdin: { contents, loader: "jsx", resolveDir: import.meta.dirname }, format: "esm", jsx: "automatic" }
let script

const app = new Hono()
app.use("/api/*", (c, next) => (user(c) ? next() : c.text("Open the page first.", 401)))
app.post("/api/chat", (c) => send(c.req.raw, user(c)))
app.get("/api/chat/:id", (c) => load(c.req.param("id"), user(c)))
app.get("/api/chat/:id/stream", (c) => resume(c.req.param("id"), user(c), c.req.raw))
app.post("/api/chat/:id/stop", (c) => stop(c.req.param("id"), user(c), c.req.query("answer")))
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
  if (error.code === "invalid_option") return c.text("The request is not valid.", 400)
  return c.text(`Streamkeeper cannot be used (${error.code}). Check that it runs, STREAM_URL and STREAM_AUTH.`, 503)
})
const server = serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) }, ({ port }) => {
  console.log(`listening on http://127.0.0.1:${port}`)
})
process.once("SIGTERM", async () => {
  server.close()
  // The deadline must exceed your longest answer.
  await shutdown({ timeout: Number(process.env.SHUTDOWN_SECONDS ?? 600) })
  process.exit()
})
