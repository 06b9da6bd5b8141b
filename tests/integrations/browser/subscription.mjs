// A subscription whose worker a test steers.

import assert from "node:assert/strict"

export const ERROR = `KeyError: <img src=x onerror=alert(1)> in ${"https://example.com/a".repeat(6)}`

/** A subscription of the streams `ID/*`, with a worker that sends its requests when the test says so. */
export class Subscription {
  #seq = 0

  constructor(server, id, headers = {}) {
    Object.assign(this, { server, id, headers, page: `${server.admin}subscriptions/${id}` })
  }

  async #send(method, path, body) {
    const headers = { ...this.headers, "content-type": "application/json" }
    const response = await fetch(`${this.server.url}/v1/stream/${path}`, { method, headers, body: JSON.stringify(body) })
    const text = await response.text()
    assert.ok(response.ok, text)
    return text && JSON.parse(text)
  }

  create = () => this.#send("PUT", `__ds/subscriptions/${this.id}`, { type: "pull-wake", pattern: `${this.id}/*` })
  add = (name, messages) => this.#send("PUT", `${this.id}/${name}`, messages)

  work(capacity, results = []) {
    const body = { worker: "<b>agent.5f0c", seq: ++this.#seq, capacity, results, wait: capacity > 0, page_size: 1 }
    return this.#send("POST", `__ds/subscriptions/${this.id}/work`, { ...body, lease_ms: 600_000, retry_pause_ms: 600_000 })
  }

  /** Returns the next grant. */
  async take() {
    return (await this.work(1)).granted[0]
  }

  async fail() {
    await this.work(0, [{ fence: (await this.take()).fence, error: ERROR }])
  }
}
