// The AI SDK is the reference for a page. Each seeded sequence of page operations runs with the
// SDK's own transport and with ours. After each operation, both models have received the same
// prompts and both pages show the same messages, or our page shows an error that stays.
//
// STREAMKEEPER_PAGE_SEQUENCES sets the number of sequences. To repeat some of them, list their
// numbers in STREAMKEEPER_PAGE_ONLY, separated by commas.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Chat } from "@ai-sdk/react"
import * as ai from "ai"
import { MockLanguageModelV4 } from "ai/test"
import { chatTransport } from "streamkeeper/chats/client"
import { IS_LONG, Program, SEED, failuresOf, randomOf } from "../../sdk/js/test/kit/index.mjs"
import { WORKER, ChatApp, becomes, isBusy } from "./kit/app.mjs"

const SEQUENCES = Number(process.env.STREAMKEEPER_PAGE_SEQUENCES ?? (IS_LONG ? 5000 : 30))
const ONLY = process.env.STREAMKEEPER_PAGE_ONLY?.split(",")

/** Time for our page to reach the expected state. Only a failing sequence waits that long. */
const TIMEOUT_MS = 20_000

/** A question names the tools to call. `pay` and `sign` need an approval. */
const QUESTIONS = [
  "hello",
  "hello",
  "locate",
  "pay",
  "pay pay",
  "pay locate",
  "sign",
  "locate locate",
]
const GREETING = { id: "greeting", role: "assistant", parts: [{ type: "text", text: "Welcome" }] }
const AUTOMATIC = [
  undefined,
  ai.lastAssistantMessageIsCompleteWithApprovalResponses,
  ai.lastAssistantMessageIsCompleteWithToolCalls,
  (chat) => AUTOMATIC[1](chat) || AUTOMATIC[2](chat),
]

/** Numbers its answers and calls, so both pages get the same ids and a regeneration differs. */
class Model {
  prompts = []
  payments = []
  /** A promise that delays the end of the next answer. */
  gate

  async answer(messages) {
    const number = this.prompts.push(outline(messages))
    const last = messages.at(-1)
    const names = last.role === "user" ? last.parts[0].text.match(/locate|pay|sign/g) : null
    const calls = (names ?? []).map((toolName, index) => {
      return { type: "tool-call", toolCallId: `call${number}.${index}`, toolName, input: "{}" }
    })
    const { gate } = this
    async function* chunks() {
      yield { type: "text-start", id: "t" }
      yield { type: "text-delta", id: "t", delta: `answer ${number}` }
      await gate
      yield { type: "text-end", id: "t" }
      yield* calls
      const usage = { inputTokens: {}, outputTokens: {} }
      yield { type: "finish", finishReason: { unified: names ? "tool-calls" : "stop" }, usage }
    }
    const inputSchema = ai.jsonSchema({ type: "object" })
    const execute = async (_, { toolCallId }) => this.payments.push(toolCallId)
    const { stream } = ai.streamText({
      model: new MockLanguageModelV4({
        doStream: async () => ({ stream: ReadableStream.from(chunks()) }),
      }),
      tools: { locate: { inputSchema }, sign: { inputSchema }, pay: { inputSchema, execute } },
      toolApproval: { pay: "user-approval", sign: "user-approval" },
      messages: await ai.convertToModelMessages(messages, { ignoreIncompleteToolCalls: true }),
      onError() {},
    })
    return ai.toUIMessageStream({ stream })
  }
}

/**
 * Messages without the permitted differences: ids, a local greeting, the two forms of a denial, and
 * the way in which a later question closes a call that had no answer.
 */
function outline(messages) {
  const shown = messages.filter(({ id }) => id !== GREETING.id)
  return shown.map(({ role, parts }, index) => [
    role,
    ...parts.flatMap((part) => {
      if (!part.toolCallId) return part.text ?? []
      return `${part.toolCallId} ${outcomeOf(part, index === shown.length - 1)}`
    }),
  ])
}

function outcomeOf({ state, approval, output, errorText }, isLast) {
  const isClosed = /was interrupted/.test(errorText) || /not approved/.test(approval?.reason)
  // Only a chat tells the model that the reason comes from the user.
  const reason = approval?.reason?.replace("The user has declined this call. ", "")
  if (approval?.approved === false && !isClosed) return `denied: ${reason}`
  if (state === "output-available") return `returned ${output}`
  if (state === "output-error" && !isClosed) return `failed: ${errorText}`
  return isLast ? state : "unanswered"
}

/** A page with the SDK's `Chat`. Like `useChat`, it always uses its newest transport. */
class Page {
  model = new Model()
  bodies = []
  toolRuns = []
  setting = 0

  constructor(sendAutomaticallyWhen) {
    this.chat = new Chat({
      transport: { sendMessages: (call) => this.transport.sendMessages(call) },
      sendAutomaticallyWhen,
      onToolCall: ({ toolCall }) => void this.toolRuns.push(toolCall.toolCallId),
    })
  }

  body = () => ({ setting: this.setting })
  isIdle = () => !isBusy(this.chat) && !isBusy(this.transport.getState?.() ?? {})

  /** The SDK starts an automatic request a moment after it has become ready. */
  async idle() {
    do await becomes(this.isIdle, true)
    while (!(await sleep(15).then(this.isIdle)))
  }

  /** All that the comparison covers. */
  observe = () => ({
    prompts: this.model.prompts,
    bodies: this.bodies,
    payments: this.model.payments,
    toolRuns: this.toolRuns,
    messages: outline(this.chat.messages),
  })
}

class ReferencePage extends Page {
  connect() {
    const fetch = async (_, init) => {
      const { messages, messageId, setting } = JSON.parse(init.body)
      // The SDK would write the new answer into that one. answers.test.mjs covers this case.
      if (messages.slice(0, -1).some(({ id }) => id === messageId))
        throw new Error("The SDK continues an earlier answer.")
      this.bodies.push({ setting })
      return ai.createUIMessageStreamResponse({ stream: await this.model.answer(messages) })
    }
    this.transport = new ai.DefaultChatTransport({ fetch, body: this.body })
  }
}

class StoredPage extends Page {
  stored = app.chat()

  async connect() {
    this.stored.model.answer = (messages) => {
      this.bodies.push(this.stored.model.calls.at(-1).body)
      return this.model.answer(messages)
    }
    this.detach?.()
    const url = `${app.workers[0].url}/chat/${this.stored.path}`
    this.transport = chatTransport(url, { tab: "tab", body: this.body })
    this.detach = this.transport.attach(this.chat)
    await becomes(() => this.transport.getState().connection, "live")
  }
}

const indexesOf = (chat, role) =>
  chat.messages.flatMap((it, index) => (it.role === role && it.id !== GREETING.id ? [index] : []))
const callsIn = (chat, test) =>
  (chat.lastMessage?.parts ?? []).filter(test).map((it) => it.toolCallId)
const callIn = (chat, id) => chat.lastMessage.parts.find((part) => part.toolCallId === id)
const isWaiting = ({ type, state, approval }) =>
  state === "input-available" ||
  (type === "tool-sign" && approval?.approved && !/output/.test(state))
const isOpen = (message) =>
  message?.parts.some((part) => isWaiting(part) || part.state === "approval-requested")
const isUnanswered = (message) => message?.parts.some(({ state }) => /input|approval/.test(state))
const withText = (message, text) => ({
  ...message,
  parts: message.parts.map((part) => (part.type === "text" ? { ...part, text } : part)),
})
const questions = (chat) => indexesOf(chat, "user")
const answers = (chat) => indexesOf(chat, "assistant")
const approvals = (chat) => callsIn(chat, ({ state }) => state === "approval-requested")
const decide = (chat, id, decision) =>
  chat.addToolApprovalResponse({ id: callIn(chat, id).approval.id, ...decision })

/**
 * `targets` lists what the reference page offers for an operation. Messages are counted without the
 * greeting, which our page drops when the chat changes. Answers to calls have more weight, because
 * they are seldom offered, and a continuation may need several in a row.
 */
const USUAL = {
  ask: { targets: () => [0], run: ({ chat }, _, text) => chat.sendMessage({ text }) },
  edit: {
    targets: questions,
    run: ({ chat }, at, text) => chat.sendMessage({ text, messageId: chat.messages[at].id }),
  },
  regenerate: {
    targets: answers,
    run: ({ chat }, at) => chat.regenerate({ messageId: chat.messages[at].id }),
  },
  retry: {
    targets: (chat) => (chat.messages.length && !isOpen(chat.lastMessage) ? questions(chat) : []),
    run: ({ chat }) => chat.sendMessage(),
  },
  result: {
    targets: (chat) => callsIn(chat, isWaiting),
    run: ({ chat }, toolCallId) => chat.addToolOutput({ toolCallId, output: toolCallId }),
    weight: 4,
  },
  failure: {
    targets: (chat) => callsIn(chat, isWaiting),
    run: ({ chat }, toolCallId) =>
      chat.addToolOutput({ toolCallId, state: "output-error", errorText: "no signal" }),
    weight: 2,
  },
  approve: {
    targets: approvals,
    run: ({ chat }, id) => decide(chat, id, { approved: true }),
    weight: 8,
  },
  deny: {
    targets: approvals,
    run: ({ chat }, id) => decide(chat, id, { approved: false, reason: "too much" }),
    weight: 4,
  },
}

const change = ({ chat }, at, text) =>
  (chat.messages = chat.messages.with(at, withText(chat.messages[at], text)))

/** A sequence has one of these kinds, so that a frequent fault hides no other. */
const RARE = {
  editAsTheChatbotTemplate: {
    targets: questions,
    run({ chat }, at, text) {
      chat.messages = [...chat.messages.slice(0, at), withText(chat.messages[at], text)]
      return chat.regenerate()
    },
  },
  editAsAssistantUi: {
    targets: questions,
    run({ chat }, at, text) {
      chat.messages = chat.messages.slice(0, at)
      return chat.sendMessage({ text })
    },
  },
  greet: {
    targets: (chat) => (chat.messages.length ? [] : [0]),
    run: ({ chat }) => (chat.messages = [GREETING]),
  },
  newTransport: { targets: () => [0], run: (page) => (page.setting++, page.connect()) },
  cut: {
    // A call that a later question has closed does not open again.
    targets: (chat) =>
      [...chat.messages.keys()].filter((at) => !isUnanswered(chat.messages[at - 1])),
    run: ({ chat }, at) => (chat.messages = chat.messages.slice(0, at)),
    mayBeRefused: true,
  },
  changeQuestion: { targets: questions, run: change, mayBeRefused: true },
  changeAnswer: { targets: answers, run: change, mayBeRefused: true },
  dropFirstTurn: {
    targets: (chat) => (chat.messages.length > 2 ? [2] : []),
    run: ({ chat }, count) => (chat.messages = chat.messages.slice(count)),
    mayBeRefused: true,
  },
  askDuringAnswer: { targets: () => [0] },
}

/** The reference would run two requests at once, so this operation has a rule of its own. */
async function askDuringAnswer(page) {
  const { chat, model } = page
  let release
  model.gate = new Promise((resolve) => (release = resolve))
  const first = chat.sendMessage({ text: "first" })
  await becomes(() => chat.status, "streaming")
  await chat.sendMessage({ text: "second" })
  release()
  await first
  await becomes(
    () => [chat.error?.code, outline(chat.messages).at(-1)],
    ["busy", ["user", "second"]],
    TIMEOUT_MS,
  )
  await chat.regenerate()
  assert.deepEqual([chat.error, model.prompts.at(-1).at(-1)], [undefined, ["user", "second"]])
}

/** The error remains, nothing has reached the model, and the chat takes the next question. */
async function checkRefusal(page, promptsBefore) {
  assert.equal(page.model.prompts.length, promptsBefore, "a refused request has reached the model")
  assert.doesNotMatch(page.chat.error.message, /another tab/)
  await page.chat.sendMessage({ text: "next" })
  assert.equal(page.chat.error, undefined, "the question after a refusal fails")
}

/** The log contains all that the page shows. */
const checkStored = ({ chat, stored }) =>
  becomes(async () => outline(await stored.load()), outline(chat.messages), TIMEOUT_MS)

const counts = { operations: 0, payments: 0, refusals: 0, failuresOfTheReference: 0 }

async function compare({ name, steps }) {
  const random = randomOf(name)
  const { pick } = random
  const automatic = pick(AUTOMATIC)
  const rare = pick(Object.entries(RARE))
  const choices = [...Object.entries(USUAL), rare].flatMap((entry) =>
    Array(entry === rare ? 2 : (entry[1].weight ?? 1)).fill(entry),
  )
  const reference = new ReferencePage(automatic)
  const ours = new StoredPage(automatic)
  const greetings = ({ chat }) => Number(chat.messages[0]?.id === GREETING.id)
  // Whether the page has made a change that no turn has stored yet.
  let mayBeRefused = false
  await Promise.all([reference.connect(), ours.connect()])
  try {
    for (let left = 3 + random(6); left > 0; left--) {
      const offered = choices.filter(([, { targets }]) => targets(reference.chat).length)
      const [kind, operation] = pick(offered)
      const target = pick(operation.targets(reference.chat))
      const text = `${pick(QUESTIONS)} ${left}`
      steps.push(`${kind}(${target}, ${text})`)
      if (kind === "askDuringAnswer") return await askDuringAnswer(ours)

      await operation.run(reference, target, text)
      await reference.idle()
      if (reference.chat.error) return void counts.failuresOfTheReference++
      const promptsBefore = ours.model.prompts.length
      const shift = greetings(reference) - greetings(ours)
      await operation.run(ours, typeof target === "number" ? target - shift : target, text)
      await ours.idle()
      mayBeRefused ||= operation.mayBeRefused
      counts.operations++
      if (ours.chat.error && mayBeRefused) {
        counts.refusals++
        return await checkRefusal(ours, promptsBefore)
      }
      assert.equal(ours.chat.error?.message, undefined)
      await becomes(ours.observe, reference.observe(), TIMEOUT_MS)
      if (ours.model.prompts.length > promptsBefore) mayBeRefused = false
    }
    if (!mayBeRefused) await checkStored(ours)
    assert.deepEqual(ours.observe(), reference.observe(), "the page changes without an operation")
  } finally {
    counts.payments += ours.model.payments.length
    ours.detach()
  }
}

const app = await new ChatApp().startWithoutWorkers()
const worker = await app.worker(WORKER, { storage: new URL(app.server.url).origin })
app.workers = [worker, worker]

// The sequences run before the test begins, because the runner tracks each promise, which slows the
// SDK down.
const names = ONLY ?? Array.from({ length: SEQUENCES }, (_, index) => `${index}`)
const cases = names.map((name) => ({ name, steps: [] }))
const failures = await failuresOf(cases, 6, (sequence) =>
  compare(sequence).catch((error) => {
    throw new Error(`${sequence.steps.join(", ")}\n${error.message}`)
  }),
)
await Program.endAll()

test(`${cases.length} sequences of page operations agree with the AI SDK (seed ${SEED})`, (t) => {
  t.diagnostic(JSON.stringify(counts))
  assert.equal(failures.length, 0, `${failures.length} differ:\n${failures.slice(0, 5).join("\n")}`)
  assert.ok(ONLY || counts.operations > SEQUENCES, "too few operations were compared")
})
