// Turns the events of a language model into the parts of its answer. Knows the AI SDK, OpenAI, Anthropic and AG-UI.

const part = (kind) => (text) => (typeof text === "string" && text !== "" ? [{ kind, text }] : [])
const [text, reasoning, note, error] = ["text", "reasoning", "note", "error"].map(part)
const tool = (name) => (typeof name === "string" ? note(`Tool: ${name}`) : [])
const failure = (...messages) => error(messages.find((message) => typeof message === "string") ?? "The answer failed.")
const STOPPED = "The answer was stopped."
/** Separates two texts of one answer. */
const BREAK = [{ kind: "break", text: "" }]

/** The parts of an event, by its `type`. */
const PARTS = new Map(Object.entries({
  // AI SDK
  "text-start": () => BREAK,
  "text-delta": (event) => text(event.delta),
  "reasoning-delta": (event) => reasoning(event.delta),
  "tool-input-available": (event) => tool(event.toolName),
  abort: () => note(STOPPED),
  // OpenAI's Responses API
  "response.output_text.delta": (event) => text(event.delta),
  "response.refusal.delta": (event) => text(event.delta),
  "response.reasoning_text.delta": (event) => reasoning(event.delta),
  "response.reasoning_summary_text.delta": (event) => reasoning(event.delta),
  "response.output_item.added": (event) => [...BREAK, ...tool(event.item?.name)],
  "response.failed": (event) => failure(event.response?.error?.message),
  // Anthropic
  content_block_start: (event) => [...BREAK, ...tool(event.content_block?.name), ...text(event.content_block?.text)],
  content_block_delta: (event) => [...reasoning(event.delta?.thinking), ...text(event.delta?.text)],
  // AG-UI
  TEXT_MESSAGE_START: () => BREAK,
  TEXT_MESSAGE_CONTENT: (event) => text(event.delta),
  TEXT_MESSAGE_CHUNK: (event) => text(event.delta),
  REASONING_MESSAGE_CONTENT: (event) => reasoning(event.delta),
  REASONING_MESSAGE_CHUNK: (event) => reasoning(event.delta),
  THINKING_TEXT_MESSAGE_CONTENT: (event) => reasoning(event.delta),
  TOOL_CALL_START: (event) => tool(event.toolCallName),
  TOOL_CALL_CHUNK: (event) => tool(event.toolCallName),
  RUN_ERROR: (event) => failure(event.message),
  // All but AG-UI
  error: (event) => failure(event.errorText, event.error?.message, event.message),
}))

/** The types of the other events of these formats. */
const SILENT = new RegExp(
  "^((start|finish)(-step)?|(text|reasoning|tool|source|data)-.+|message-metadata" +
    "|response\\..+|message_(start|delta|stop)|content_block_stop" +
    "|(RUN|STEP|TEXT_MESSAGE|TOOL_CALL|REASONING|THINKING|STATE|MESSAGES)_.+)$",
)

/** The parts of a chunk of OpenAI's chat completions. Only the first choice is shown. */
function completion({ choices }) {
  const choice = choices.find((choice) => !choice?.index)
  const delta = choice?.delta ?? {}
  const calls = Array.isArray(delta.tool_calls) ? delta.tool_calls : []
  return [
    ...reasoning(delta.reasoning_content ?? delta.reasoning),
    ...text(delta.content ?? delta.refusal ?? choice?.text),
    ...calls.flatMap((call) => tool(call?.function?.name)),
  ]
}

/** The parts of an event, as `{ kind, text }`; undefined if it is in none of the formats. */
export function partsOf({ data, comments }) {
  // Our packages mark the end of a stopped answer, because some formats have only an error for it.
  if (comments.includes("streamkeeper stopped")) return note(STOPPED)
  if (comments.includes("streamkeeper replaced")) return note("A newer answer has replaced this one.")
  if (data === "[DONE]") return []
  let event
  try {
    event = JSON.parse(data) ?? {}
  } catch {
    return undefined
  }
  if (Array.isArray(event.choices)) return completion(event)
  if (typeof event.type !== "string") return event.error?.message ? failure(event.error.message) : undefined
  return PARTS.get(event.type)?.(event) ?? (SILENT.test(event.type) ? [] : undefined)
}

/** Makes elements of the parts of one answer. */
export class Answer {
  /** The kind of the last text, while more of it may follow on the same line. */
  #open
  #isEmpty = true;

  *elements(parts) {
    for (const { kind, text } of parts) {
      const continues = kind === this.#open
      this.#open = kind === "text" || kind === "reasoning" ? kind : undefined
      if (text === "") continue
      const element = document.createElement("span")
      element.className = `part-${kind}`
      element.textContent = text
      if (!continues && !this.#isEmpty) yield "\n\n"
      this.#isEmpty = false
      yield kind === "text" ? text : element
    }
  }
}
