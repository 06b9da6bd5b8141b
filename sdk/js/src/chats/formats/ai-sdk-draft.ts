// Folds the chunks of the AI SDK into a message, as its `readUIMessageStream` does. Unlike that
// function, it is synchronous, takes constant time for a token, and survives a chunk that does not
// fit.

import type { Chunk, Message, Part } from "../../answers/message.ts"
import { isObject, merge, omit, pick, type Members } from "../json.ts"
import { isCall, lastStep, partsOf } from "./ai-sdk-calls.ts"

/** Chunks that are parts as they are. */
const WHOLE_PARTS = [
  "file",
  "reasoning-file",
  "source-url",
  "source-document",
  "custom",
  "steering-message",
]

/** Members of a call that belong to one of its states. */
const STATE_MEMBERS = ["output", "errorText", "rawInput", "inputEncoding", "preliminary"]

const listOf = (value: unknown) => (Array.isArray(value) ? value : [])

const isInteger = (value: unknown): value is number => Number.isInteger(value)

const isChunk = (event: unknown): event is Chunk =>
  isObject(event) && typeof event.type === "string"

export class Draft {
  error: string | undefined
  #message: Message
  #parts: Part[]
  /** Text and reasoning that has not ended, by type and id. */
  #open = new Map<string, Part & { text: string }>()

  /** @param base the message that is continued */
  constructor(id: string, base?: Message) {
    this.#message = { ...base, id, role: "assistant" }
    this.#parts = partsOf(base).map((part) => ({ ...part }))
  }

  messages(): Message[] {
    // Anthropic's package begins each answer with a custom part.
    const isEmpty = this.#parts.every(
      ({ type, kind, text }) =>
        type === "step-start" || kind === "anthropic.message_start" || text === "",
    )
    return isEmpty ? [] : [{ ...this.#message, parts: this.#parts.map((part) => ({ ...part })) }]
  }

  /** Returns whether the chunk is known and fits. */
  push(chunk: unknown) {
    if (!isChunk(chunk)) return false
    const { type } = chunk
    const text = /^(text|reasoning)-(start|delta|end)$/.exec(type)
    if (text) return this.#text(text[1], text[2], chunk)
    if (type.startsWith("tool-input-")) return this.#input(chunk)
    if (type.startsWith("tool-")) return this.#outcome(chunk)
    if (type === "remove-steps") return this.#removeSteps(chunk.count)
    if (type.startsWith("data-")) this.#data(chunk)
    else if (WHOLE_PARTS.includes(type))
      this.#parts.push(pick(chunk, ...Object.keys(chunk)) as Part)
    else if (["start", "finish", "message-metadata"].includes(type))
      this.#metadata(chunk.messageMetadata ?? null)
    else if (type === "start-step") this.#parts.push({ type: "step-start" })
    else if (type === "finish-step") this.#finishStep(chunk)
    else if (type === "reset-step") this.#resetStep()
    else if (type === "error")
      this.error ??= typeof chunk.errorText === "string" ? chunk.errorText : "The answer failed."
    else if (type === "abort") this.error ??= "The answer was aborted."
    else return false
    return true
  }

  #metadata(metadata: unknown) {
    if (metadata !== null) this.#message.metadata = merge(this.#message.metadata, metadata)
  }

  /** Records when the model has seen a background tool as running, and when its result. */
  #finishStep({ runningToolResults, lateToolCallIds }: Chunk) {
    for (const result of listOf(runningToolResults)) {
      const ids = this.#parts.map((part) => isCall(part) && part.toolCallId)
      const index = ids.lastIndexOf(result?.toolCallId)
      if (index >= 0) this.#addToStep(index, "runningToolResults", result)
    }
    for (const id of listOf(lateToolCallIds))
      this.#addToStep(this.#parts.length, "lateToolCallIds", id)
  }

  /** Extends a list in the last `step-start` before an index. */
  #addToStep(index: number, name: string, value: unknown) {
    const starts = this.#parts.slice(0, index).filter(({ type }) => type === "step-start")
    const start = starts.at(-1)
    if (start) start[name] = [...listOf(start[name]), value]
  }

  #resetStep() {
    this.#parts.length -= lastStep(this.#parts).length
    this.#open.clear()
  }

  /** The SDK has no such chunk. Its `reset-step` reaches only the last step. */
  #removeSteps(count: unknown) {
    const starts = this.#parts.flatMap(({ type }, index) => (type === "step-start" ? [index] : []))
    if (!isInteger(count) || count < 1 || count > starts.length) return false
    this.#parts.length = starts[starts.length - count]
    this.#open.clear()
    return true
  }

  #text(type: string, phase: string, chunk: Chunk) {
    if (typeof chunk.id !== "string") return false
    const key = `${type} ${chunk.id}`
    if (phase === "start")
      this.#open.set(
        key,
        this.#add({
          type,
          ...(type === "reasoning" && { id: chunk.id }),
          text: "",
          state: "streaming",
        }),
      )
    const part = this.#open.get(key)
    if (!part || (phase === "delta" && typeof chunk.delta !== "string")) return false
    if (chunk.providerMetadata) part.providerMetadata = chunk.providerMetadata
    if (phase === "delta") part.text += chunk.delta
    if (phase === "end") {
      Object.assign(part, { state: "done" }, pick(chunk, "citations"))
      this.#open.delete(key)
    }
    return true
  }

  #data(chunk: Chunk) {
    if (chunk.transient) return
    const part =
      typeof chunk.id === "string" &&
      this.#parts.find(({ type, id }) => type === chunk.type && id === chunk.id)
    if (part) part.data = chunk.data
    else this.#parts.push({ ...chunk })
  }

  #input(chunk: Chunk) {
    const { type, toolCallId, toolName, input = null } = chunk
    // Some providers use the id of a call again in a later step.
    let call = lastStep(this.#parts).find((part) => isCall(part) && part.toolCallId === toolCallId)
    if (type === "tool-input-delta") {
      if (call?.state !== "input-streaming" || typeof chunk.inputTextDelta !== "string")
        return false
      call.rawInput = (call.rawInput ?? "") + chunk.inputTextDelta
      return true
    }
    if (
      !/^tool-input-(start|available|error)$/.test(type) ||
      typeof toolCallId !== "string" ||
      typeof toolName !== "string"
    )
      return false
    call ??= this.#add({ type: chunk.dynamic ? "dynamic-tool" : "", toolCallId })
    Object.assign(call, call.type === "dynamic-tool" ? { toolName } : { type: `tool-${toolName}` })
    if (type === "tool-input-start")
      enter(call, "input-streaming", chunk, pick(chunk, "title", "inputEncoding"))
    else if (type === "tool-input-available")
      enter(call, "input-available", chunk, { input, ...pick(chunk, "title") })
    else enter(call, "output-error", chunk, { input, ...pick(chunk, "errorText") })
    return true
  }

  #outcome(chunk: Chunk) {
    const { type, approvalId: id, output = null } = chunk
    const isResponse = type === "tool-approval-response"
    const calls = this.#parts.filter(isCall).reverse()
    const call = calls.find((part) =>
      isResponse ? part.approval && part.approval.id === id : part.toolCallId === chunk.toolCallId,
    )
    if (!call) return false
    if (isResponse)
      enter(call, "approval-responded", chunk, {
        approval: { ...call.approval, ...pick(chunk, "approved", "reason") },
      })
    else if (type === "tool-approval-request")
      Object.assign(call, { state: "approval-requested", approval: approvalOf(chunk) })
    else if (type === "tool-output-available")
      enter(call, "output-available", chunk, { output, ...pick(chunk, "preliminary") })
    else if (type === "tool-output-error")
      enter(call, "output-error", chunk, pick(chunk, "errorText"))
    else if (type === "tool-output-denied") call.state = "output-denied"
    else return false
    return true
  }

  #add<Added extends Part>(part: Added) {
    this.#parts.push(part)
    return part
  }
}

/** Changes the state of a call. */
function enter(call: Part, state: string, chunk: Chunk, members: Members) {
  for (const name of STATE_MEMBERS) delete call[name]
  Object.assign(call, { state }, members, pick(chunk, "providerExecuted", "toolMetadata"))
  if (chunk.providerMetadata)
    call[state.startsWith("output-") ? "resultProviderMetadata" : "callProviderMetadata"] =
      chunk.providerMetadata
}

function approvalOf(chunk: Chunk) {
  const renamed: Members = {
    ...chunk,
    id: chunk.approvalId,
    descriptor: chunk.approvalDescriptor,
    requestReason: chunk.reason,
  }
  const approval: Members = pick(
    renamed,
    "id",
    "descriptor",
    "requestReason",
    "signature",
    "isAutomatic",
  )
  if ("inputSchemaInput" in chunk) approval.inputSchemaInput = chunk.inputSchemaInput
  return approval.isAutomatic ? approval : omit(approval, "isAutomatic")
}
