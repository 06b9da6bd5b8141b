// What a browser gives a page: a document that can be hidden, and a network that can fail.

import { setMaxListeners } from "node:events"

export const LOGIN = "Bearer ada"

export class Tab {
  document = Object.assign(new EventTarget(), { visibilityState: "visible", defaultView: new EventTarget() })
  isOnline = true
  /** The status with which the next question is refused before it reaches `keep`, if any. */
  refusal
  /** The body of each question, with its `refusal`. */
  requests = []
  /** The paths of the requests without a login. */
  anonymous = []
  /** A function for each open request, which makes it fail. */
  #open = new Set()
  /** The response to the tab's last question. */
  #answered = Promise.resolve()
  #backend

  constructor(backend, id, makePage) {
    this.#backend = backend
    this.id = id
    setMaxListeners(0, this.document, this.document.defaultView)
    this.page = makePage(this)
  }

  get isQuiet() {
    // A hidden page that has lost its connection remains busy until it is shown.
    return !this.#open.size && (this.document.visibilityState === "hidden" || !this.page.view().isBusy)
  }

  setVisible(isVisible) {
    this.document.visibilityState = isVisible ? "visible" : "hidden"
    this.document.dispatchEvent(new Event("visibilitychange"))
  }

  setOnline(isOnline) {
    this.isOnline = isOnline
    if (isOnline) this.document.defaultView.dispatchEvent(new Event("online"))
    else for (const fail of this.#open) fail(new TypeError("network error"))
  }

  close() {
    this.setVisible(false)
    this.setOnline(false)
    this.page.close()
  }

  /** A request that has been sent reaches the backend, even if its response is lost. */
  fetch = async (path, { signal, ...init } = {}) => {
    signal?.throwIfAborted()
    if (!this.isOnline) throw new TypeError("Failed to fetch")
    if (new Headers(init.headers).get("authorization") !== LOGIN) {
      this.anonymous.push(path)
      return new Response("Log in.", { status: 401 })
    }
    if (path === "/api/chat") {
      const { refusal } = this
      this.refusal = undefined
      this.requests.push({ ...JSON.parse(init.body), refusal })
      if (refusal) return new Response("Not accepted.", { status: refusal })
    }
    let fail
    const failed = new Promise((_, reject) => (fail = reject))
    const forget = () => this.#open.delete(fail)
    this.#open.add(fail)
    signal?.addEventListener("abort", () => fail(signal.reason))
    const responded = this.#send(path, init).then((response) => ({ response, reader: response.body?.getReader() }))
    failed.catch(() => (forget(), responded.then(({ reader }) => reader?.cancel()))).catch(() => {})

    const { response, reader } = await Promise.race([failed, responded])
    if (!reader) return (forget(), response)
    async function pull(controller) {
      const { done, value } = await Promise.race([failed, reader.read()])
      if (!done) return controller.enqueue(value)
      forget()
      controller.close()
    }
    return new Response(new ReadableStream({ pull, cancel: fail }), response)
  }

  /** A tab's questions arrive in order. An edit that overtakes its question is a known limit of `answerTransport`. */
  #send(path, init) {
    const send = () => this.#backend.fetch(path, init)
    if (path !== "/api/chat") return send()
    this.#answered = this.#answered.then(send, send)
    return this.#answered
  }
}
