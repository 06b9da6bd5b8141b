import { createHash, randomUUID } from "node:crypto"
import { serve } from "@hono/node-server"
import { serveStatic } from "@hono/node-server/serve-static"
import { Hono } from "hono"
import { getCookie, setCookie } from "hono/cookie"
import { AnswerError, ChatError, shutdown } from "streamkeeper/chats"
import { chats, route } from "./chat.js"

/** Each browser is a user. Return the user of your login here. */
function user(c) {
  const session = getCookie(c, "session")
  return session ? userOf(session) : null
}

const userOf = (session) => createHash("sha256").update(session).digest("hex").slice(0, 32)

function logIn(c, next) {
  const session = getCookie(c, "session") || randomUUID()
  const options = { sameSite: "Lax", maxAge: 365 * 86400 }
  setCookie(c, "session", session, { ...options, httpOnly: true })
  // The page keeps the drafts of each user apart. This cookie grants nothing.
  setCookie(c, "user", userOf(session), options)
  c.header("Cache-Control", "no-store")
  return next()
}

const name = (c) => ["users", user(c), c.req.param("id")]

const app = new Hono()
app.use("/api/*", (c, next) => (user(c) ? next() : c.text("Reload the page to log in.", 401)))
app.on(["GET", "POST"], "/api/chats/:id", (c) => route(c.req.raw, user(c), c.req.param("id")))
app.get("/api/chats", async (c) => {
  const page = await chats.list(["users", user(c)], { after: c.req.query("after") })
  return c.json(page, 200, { "Cache-Control": "no-store" })
})
app.put("/api/chats/:id/title", (c) =>
  chats.rename(name(c), c.req.query("text")).then(() => c.body(null, 204)),
)
app.delete("/api/chats/:id", (c) => chats.delete(name(c)).then(() => c.body(null, 204)))
app.delete("/api/chats/:id/messages/:message", (c) =>
  chats.remove(name(c), c.req.param("message")).then(() => c.body(null, 204)),
)
app.use("/", logIn)
app.use(serveStatic({ root: `${import.meta.dirname}/dist` }))

// The page shows the text of a response that has failed.
app.onError((error, c) => {
  if (error instanceof ChatError) return c.text(error.message, error.status)
  if (error.code === "invalid_name") return c.text("A chat cannot have this id.", 400)
  console.error(error)
  if (!(error instanceof AnswerError))
    return c.text("The request failed. The terminal of the chat shows why.", 500)
  return c.text(
    `Streamkeeper cannot be used (${error.code}). Check that it runs, STREAM_URL and STREAM_AUTH.`,
    503,
  )
})

const server = serve(
  { fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT ?? 3000) },
  ({ port }) => {
    console.log(`listening on http://127.0.0.1:${port}`)
  },
)

// A deploy lets the running answers finish. The tabs then connect to the next worker.
process.once("SIGTERM", async () => {
  server.close()
  await shutdown({ timeout: 25 })
  process.exit()
})
