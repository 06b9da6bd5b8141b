// Redis with the order of `work`: a stream for each key, and a consumer group on a stream of tickets.
// A key with unhandled messages has exactly one ticket. redis_inboxes.py has the same worker.
//
// It lacks the heartbeats and takeovers that production needs, which favours Redis.

/** KEYS: the prefix and the inbox. ARGV: the message. */
const SEND = `
  redis.call('XADD', KEYS[2], '*', 'm', ARGV[1])
  if redis.call('SADD', KEYS[1]..':queued', KEYS[2]) == 1 then
    redis.call('XADD', KEYS[1]..':ready', '*', 'inbox', KEYS[2])
  end`

/** KEYS: the prefix and the inbox. ARGV: the ticket, the worker and the id of the message. */
const FINISH = `
  local ready = KEYS[1]..':ready'
  if #redis.call('XPENDING', ready, 'workers', ARGV[1], ARGV[1], 1, ARGV[2]) == 0 then
    return redis.error_reply('fenced')
  end
  redis.call('HSET', KEYS[1]..':cursors', KEYS[2], ARGV[3])
  redis.call('XACK', ready, 'workers', ARGV[1])
  redis.call('XDEL', ready, ARGV[1])
  if #redis.call('XRANGE', KEYS[2], '('..ARGV[3], '+', 'COUNT', 1) > 0 then
    redis.call('XADD', ready, '*', 'inbox', KEYS[2])
  else
    redis.call('SREM', KEYS[1]..':queued', KEYS[2])
  end`

/**
 * @typedef {(stream: string, batch: { messages: any[] }) => unknown} Handler
 * @typedef {{ concurrency: number, signal: AbortSignal }} WorkOptions
 */

export class RedisInboxes {
  #redis
  #prefix

  /**
   * @param {any} redis a client of ioredis
   * @param {string} prefix
   */
  constructor(redis, prefix) {
    this.#redis = redis
    this.#prefix = prefix
    redis.defineCommand("send", { numberOfKeys: 2, lua: SEND })
    redis.defineCommand("finish", { numberOfKeys: 2, lua: FINISH })
  }

  /** It stores the scripts too, for the client in Python. */
  async create() {
    await this.#redis.xgroup("CREATE", `${this.#prefix}:ready`, "workers", "0", "MKSTREAM")
    await this.#redis.mset("script:send", SEND, "script:finish", FINISH)
  }

  /** @param {string} inbox */
  async openWriter(inbox) {
    const append = (/** @type {unknown} */ message) =>
      this.#redis.send(this.#prefix, inbox, JSON.stringify(message))
    return { append }
  }

  /**
   * @param {Handler} handle
   * @param {WorkOptions} options
   */
  async work(handle, { concurrency, signal }) {
    const name = crypto.randomUUID()
    const waiting = this.#redis.duplicate({ enableAutoPipelining: false })
    signal.addEventListener("abort", () => waiting.disconnect())
    const running = new Set()
    let onRoom = Function()
    while (!signal.aborted) {
      if (running.size === concurrency) await new Promise((resolve) => (onRoom = resolve))
      const limits = ["COUNT", concurrency - running.size, "BLOCK", 0]
      const found = await waiting
        .xreadgroup("GROUP", "workers", name, ...limits, "STREAMS", `${this.#prefix}:ready`, ">")
        .catch((/** @type {Error} */ error) => (signal.aborted ? null : Promise.reject(error)))
      for (const [ticket, [, inbox]] of found?.[0][1] ?? []) {
        const step = this.#step(handle, name, ticket, inbox).then(() => {
          running.delete(step)
          onRoom()
        })
        running.add(step)
      }
    }
    await Promise.all(running)
  }

  /** @type {(handle: Handler, name: string, ticket: string, inbox: string) => Promise<void>} */
  #step = async (handle, name, ticket, inbox) => {
    const cursor = (await this.#redis.hget(`${this.#prefix}:cursors`, inbox)) ?? "0"
    const [[id, [, text]]] = await this.#redis.xrange(inbox, `(${cursor}`, "+", "COUNT", 1)
    await handle(inbox, { messages: [JSON.parse(text)] })
    await this.#redis.finish(this.#prefix, inbox, ticket, name, id)
  }
}
