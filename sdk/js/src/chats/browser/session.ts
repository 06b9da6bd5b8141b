// Keeps a tab's view up to date while it has listeners, and sends the tab's requests in order.

import type { Message } from "../../answers/message.ts"
import { isHidden, onPresence } from "../../answers/reconnect.ts"
import { backoffMs } from "../../core/retry.ts"
import { errorOfProblem } from "../error.ts"
import { runOf, type Format } from "../records.ts"
import type { TurnKind } from "../types.ts"
import { Route, isRefusal, unavailable } from "./route.ts"
import { tabId, withSlot } from "./tab.ts"
import type { ChatState, ConnectOptions } from "./types.ts"
import { View, type Frame } from "./view.ts"

/** Pauses of a tab that may not hold a connection. */
const POLL_MS = { running: 300, idle: 1500 }

/** Time for an accepted turn to arrive. Then the connection is replaced. */
const ECHO_MS = 1000

/** Attempts to load earlier messages while the chat changes. */
const LOAD_ROUNDS = 5

/** Pause after the application has refused to serve the chat. The user may log in again. */
const REFUSED_MS = 10_000

type State = ChatState<Message>
type Request = { seen: string | null; body: () => Promise<object>; [member: string]: unknown }

export class Session {
  tab
  view
  #route
  /** The query that limits a snapshot to the newest messages. */
  #window
  #listeners = new Set<() => void>()
  /** Aborted when the last listener leaves. */
  #following = new AbortController()
  /** Ends the current connection or pause. */
  #attempt = new AbortController()
  /** The last attempt that has received a frame. */
  #answered: AbortController | undefined
  #isHeld = false
  /** Turns that the view does not have yet, with the id of the answer once they are accepted. */
  #sending = new Set<{ reply?: string }>()
  /** The last POST. It never rejects. */
  #posted: Promise<unknown> = Promise.resolve()
  state: State = {
    messages: [],
    status: "ready",
    connection: "connecting",
    ending: undefined,
    error: undefined,
  }

  constructor(url: string | URL, format: Format, options: ConnectOptions) {
    this.#route = new Route(url, options)
    const { newest } = options
    if (newest !== undefined && !(Number.isInteger(newest) && newest > 0 && newest < 1e9))
      throw new TypeError(`\`newest\` must be a whole number above 0, not ${newest}`)
    this.#window = newest ? { newest: String(newest) } : undefined
    this.tab = options.tab ?? tabId()
    this.view = new View(format)
  }

  subscribe(listener: () => void) {
    const entry = () => listener()
    if (this.#listeners.add(entry).size === 1)
      void this.#follow((this.#following = new AbortController()).signal)
    return () => {
      if (!this.#listeners.delete(entry) || this.#listeners.size) return
      this.#following.abort()
      this.#attempt.abort()
    }
  }

  /** Claims a turn. Resolves to its run when the view has it, or has something newer. */
  async send(
    request: Request & { kind: TurnKind },
    headers?: RequestInit["headers"],
  ): Promise<string> {
    const { view } = this
    const turn: { reply?: string } = {}
    this.#sending.add(turn)
    const leave = this.subscribe(() => {})
    try {
      if (this.state.connection === "paused" || this.state.connection === "refused")
        this.#reconnect()
      this.#publish()
      // A call can be answered while the run that made it is still being written.
      if (request.kind === "continue" && view.last.run === request.seen)
        await this.#until(() => view.last.run !== request.seen)
      const { run } = await this.#inOrder(async () => {
        if (!(await this.#until(() => view.offset !== undefined, this.#route.retryMs)))
          throw unavailable()
        const json = { ...request, body: await request.body(), tab: this.tab }
        return Object.assign(
          turn,
          await this.#route.post<{ run: string; reply: string }>(json, headers),
        )
      })
      await this.#catchUp(run)
      return run
    } finally {
      this.#sending.delete(turn)
      this.#publish()
      leave()
    }
  }

  /** Stops the answer that this tab has just asked for, or else the one that it shows. */
  async stop(): Promise<boolean> {
    const shown = this.view.last.reply
    const asked = [...this.#sending]
    const { stopped } = await this.#inOrder(async () => {
      const id = asked.flatMap(({ reply }) => reply ?? []).at(-1) ?? shown
      return id ? this.#route.post<{ stopped: boolean }>({ kind: "stop", id }) : { stopped: false }
    })
    // The caller expects to see the end, so a polling tab reads at once.
    if (stopped && !this.#isHeld) this.#attempt.abort()
    if (stopped) await this.#until(() => !this.view.running, ECHO_MS)
    return stopped
  }

  /** Loads the messages before those that the tab shows, as many as the option `newest` names. */
  async loadEarlier() {
    const { view } = this
    for (let round = 0; round < LOAD_ROUNDS; round++) {
      if (!view.start) return
      let frame: Frame | undefined
      const query = { tab: this.tab, live: "false", before: String(view.start), ...this.#window }
      await this.#route.read(query, new AbortController().signal, (next) => (frame ??= next))
      // The positions of messages are valid only at one offset.
      if (!frame?.records || !(await this.#until(() => view.offset === frame?.offset, ECHO_MS)))
        continue
      view.fill(frame.records[0])
      return this.#publish({ messages: view.messages(), hasEarlier: view.start > 0 })
    }
    throw unavailable()
  }

  /** Stores approvals and tool results without calling the model. */
  storeAnswers(request: Request) {
    return this.#inOrder(async () =>
      this.#route.post({ ...request, kind: "answer", body: await request.body(), tab: this.tab }),
    )
  }

  /** Publishes a refusal that the SDK cannot show, or withdraws it. */
  setRefusal(refusal: Error | undefined) {
    if (refusal !== this.state.refusal) this.#publish({ refusal })
  }

  #inOrder<Result>(post: () => Promise<Result>) {
    const response = this.#posted.then(post)
    this.#posted = response.catch(() => {})
    return response
  }

  async #catchUp(run: string) {
    const hasRun = () => runOf(this.view.last) === run
    // The application only polls for a log that does not exist yet.
    const isPushed = this.#isHeld && this.view.offset !== "-1"
    if (hasRun() || (isPushed && (await this.#until(hasRun, ECHO_MS)))) return
    const before = this.#answered
    this.#attempt.abort()
    await this.#until(() => this.#answered !== before)
  }

  /** Resolves to whether the condition was met in time. Rejects if the chat is refused. */
  async #until(isMet: () => boolean, ms?: number) {
    if (isMet()) return true
    let leave = () => {}
    let timer: ReturnType<typeof setTimeout> | undefined
    return new Promise((resolve, reject) => {
      leave = this.subscribe(() =>
        isMet() ? resolve(true) : this.state.connection === "refused" && reject(this.state.error),
      )
      if (ms !== undefined) timer = setTimeout(resolve, ms, false)
    }).finally(() => {
      clearTimeout(timer)
      leave()
    })
  }

  /** A hidden tab stays connected only for its own run, whose tools it may have to execute. */
  get #isNeeded() {
    return !isHidden() || this.#sending.size > 0 || this.view.running?.turn.tab === this.tab
  }

  #reconnect() {
    this.#attempt.abort()
    this.#publish({ connection: "connecting", error: undefined })
  }

  async #follow(left: AbortSignal) {
    onPresence(() => this.#attempt.abort(), left)
    for (let failures = 0; !left.aborted;) {
      const attempt = (this.#attempt = new AbortController())
      let pauseMs
      try {
        if (this.#isNeeded || this.view.offset === undefined) pauseMs = await this.#connect(attempt)
        else this.#publish({ connection: "paused" })
        failures = 0
      } catch (error) {
        if (attempt.signal.aborted) continue
        failures = this.#answered === attempt ? 0 : failures + 1
        const isRefused =
          isRefusal(error) && (error.status < 500 || error.code === "storage_refused")
        pauseMs = isRefused ? REFUSED_MS : backoffMs(failures)
        this.#publish(isRefused ? { connection: "refused", error } : { connection: "reconnecting" })
      }
      await pause(pauseMs, attempt.signal)
    }
  }

  /** Reads one response. Returns the pause before the next one. */
  async #connect(attempt: AbortController) {
    const start = Date.now()
    let wasHeld = false
    await withSlot((mayHold) => {
      wasHeld = mayHold
      return this.#route.read(
        {
          tab: this.tab,
          deltas: "true",
          ...this.#window,
          ...this.view.position(),
          ...(!mayHold && { live: "false" }),
        },
        attempt.signal,
        (frame) => {
          if (attempt.signal.aborted) return
          this.#answered = attempt
          this.#isHeld = mayHold
          this.view.push(frame)
          const hasChanged = frame.events || frame.records?.length || frame.unsaved
          this.#publish({
            connection: "live",
            reply: this.view.last.reply,
            ...this.#outcome(),
            ...(this.#window && { hasEarlier: this.view.start > 0 }),
            ...(hasChanged && { messages: this.view.messages() }),
          })
        },
      )
    }).finally(() => (this.#isHeld = false))
    return Math.max(
      0,
      start + (wasHeld || this.view.running ? POLL_MS.running : POLL_MS.idle) - Date.now(),
    )
  }

  #outcome() {
    const { how, error, problem } = this.view.last
    if (how !== "failed" && how !== "interrupted") return { ending: how, error: undefined }
    const fallback = how === "interrupted" ? "The answer was interrupted." : "The answer failed."
    const message = problem?.detail ?? error ?? fallback
    if (this.state.error?.message === message) return { ending: how, error: this.state.error }
    return { ending: how, error: problem ? errorOfProblem(problem) : new Error(message) }
  }

  #publish(change?: Partial<State>) {
    const { running } = this.view
    const status = running?.events.length
      ? "streaming"
      : running || this.#sending.size
        ? "submitted"
        : "ready"
    const state: State = { ...this.state, ...change, status }
    if (Object.entries(state).some(([name, value]) => value !== Reflect.get(this.state, name)))
      this.state = state
    if (state.connection === "live" && !this.#isNeeded) this.#attempt.abort()
    for (const listener of [...this.#listeners]) {
      try {
        listener()
      } catch (error) {
        // A fault of the page must not look like one of the connection.
        console.error(error)
      }
    }
  }
}

/** Resolves after the time, if there is one, or with the signal. */
function pause(ms: number | undefined, signal: AbortSignal) {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve(undefined)
    const timer = ms === undefined ? undefined : setTimeout(resolve, ms)
    signal.addEventListener("abort", () => resolve(clearTimeout(timer)))
  })
}
