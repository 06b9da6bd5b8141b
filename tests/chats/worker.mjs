// The back end of the tests. STREAMKEEPER_CHAT_WORKER names another program with these routes, as a
// JSON array.
//
//   GET, POST /PROFILE/USER/ID   the route of the chat ["users", USER, ID]
//   GET, POST /answers/USER/ID   `resume` and `keep`. The POST has {body, key, join, hook, saves}
//   POST /call                   {verb, args} calls a function, and gives {result} or {error: CODE}.
//                                The verbs of answers begin with `answers.`
//
// PROFILES has the options of each profile. The model is at MODEL_URL, the queue at MODEL_URL/jobs,
// and `onEnd` reports to MODEL_URL/ends. `body.refuse` and `body.link` control `admit`, which
// a profile with `admitsAll` lacks. A profile's `browserTools` are those of its route.

import { createServer } from "node:http"
import { json } from "node:stream/consumers"
import { createAnswers } from "streamkeeper/answers"
import { aiSdk, createChats, pipe, plainText, shutdown } from "streamkeeper/chats"

const { MODEL_URL, PORT, PROFILES } = process.env
const onEnd = (end) => post(`${MODEL_URL}/ends`, end)
const profiles = {}
for (const [name, { text, queue, admitsAll, browserTools, ...options }] of Object.entries(
  JSON.parse(PROFILES),
)) {
  profiles[name] = {
    queue,
    browserTools,
    admit: admitsAll ? undefined : admit,
    chats: createChats({ ...options, onEnd, format: text ? plainText : aiSdk }),
  }
}

const answers = createAnswers({ startTimeout: 60 })

const post = (url, value, signal) =>
  fetch(url, { method: "POST", body: JSON.stringify(value), signal })
const model =
  (name) =>
  ({ kind, messages, body, signal }) =>
    post(MODEL_URL, { name, kind, messages, body }, signal)

function admit({ body, messages }) {
  if (body.refuse) return new Response("Too many questions.", { status: 429 })
  if (!body.link) return undefined
  const parts = messages.at(-1).parts.map((part) => (part.url ? { ...part, url: body.link } : part))
  return { message: { ...messages.at(-1), parts } }
}

async function enqueue(job) {
  if (!(await post(`${MODEL_URL}/jobs`, job)).ok) throw new Error("the queue is full")
}

async function call({ verb, args }) {
  if (verb === "write") args.push(model(args[0].name))
  const [, ofAnswers] = verb.split("answers.")
  try {
    const result = await (answers[ofAnswers] ?? profiles.chat.chats[verb])(...args)
    return { result: result instanceof Response ? null : (result ?? null) }
  } catch (error) {
    return { error: error.code ?? error.stack, message: error.message }
  }
}

/** With `saves`, the route adds that message to the history. With `hook`, `onEnd` adds the ending. */
async function keep(name, request) {
  const { body, key, join, hook, saves } = await json(request)
  const onEnd = hook ? ({ reason, save }) => save([reason]) : undefined
  async function answer({ signal, update }) {
    if (saves) await update((stored) => [...stored, saves])
    return model(name)({ body, signal })
  }
  return answers.keep(name, answer, { key, join, onEnd, request })
}

async function route(request) {
  if (request.url === "/call") return Response.json(await call(await json(request)))
  const [, profile, user, id] = request.url.split("?")[0].split("/").map(decodeURIComponent)
  const name = ["users", user, id]
  if (profile === "answers") {
    const response = request.method === "GET" ? answers.resume(name, request) : keep(name, request)
    return response.catch((error) => Response.json({ code: error.code }, { status: 500 }))
  }
  const { chats, queue, admit, browserTools } = profiles[profile]
  const writer = queue ? { enqueue } : { answer: model(name) }
  return chats.handle(name, request, { ...writer, admit, browserTools })
}

// A server that closes an idle connection may do so just as the test uses it again.
const server = createServer({ keepAliveTimeout: 0 }, async (request, response) =>
  pipe(await route(request), response),
)
server.listen(Number(PORT), "127.0.0.1", () =>
  console.log(`listening on http://127.0.0.1:${server.address().port}`),
)
process.on("SIGTERM", () => shutdown({ timeout: 2 }).then(() => process.exit()))
