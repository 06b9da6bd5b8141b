// Each AI example in Chromium, connected to a model by OPENAI_BASE_URL and MODEL alone. The tests of
// one example continue one chat, and assert nothing about the model's words.
//
// `.ci/long packages` uses a strict mock. `.ci/long model` uses llama.cpp, and adds the guides.

import assert from "node:assert/strict"
import { after, before, describe, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Program, eventually } from "../../../sdk/js/test/kit/index.mjs"
import { withVariables } from "../kit/app.mjs"
import { launch } from "../kit/browser.mjs"
import { textOf } from "../kit/strict.mjs"
import { EXAMPLES, GUIDES } from "./applications.mjs"
import { IS_REAL, Provider, SECRET } from "./provider.mjs"

const DEADLINE_MS = 120_000
const OVERSIZED = "plenty ".repeat(1100).trim()

const server = await Program.server().start()
const [provider, browser] = await Promise.all([new Provider().start(), launch()])
after(() => Promise.all([browser.close(), Program.endAll()]))

const squeezed = (text) => text.replace(/\s+/g, "")

/** The page of an application, and the calls of the provider that it causes. */
class Visitor {
  async start(command) {
    const streams = { STREAM_URL: `${new URL(server.url).origin}/v1/stream` }
    const model = ["MODEL=smollm2", `OPENAI_BASE_URL=${provider.url}`]
    const variables = ["-u", "OPENAI_API_KEY", "no_proxy=127.0.0.1", ...model]
    this.app = await withVariables(streams, ["env", ...variables, ...command]).start()
    this.page = await browser.newPage()
    this.page.setDefaultTimeout(DEADLINE_MS)
    await this.page.goto(this.app.url)
  }

  text = async () =>
    (await this.page.locator("main p:not(.by), main small").allTextContents()).join("")
  #stop = () => this.page.getByRole("button", { name: "Stop", exact: true, disabled: false })
  /** A look at the page costs processor time, so the next one waits. */
  #until = (what, holds) =>
    eventually(what, async () => (await holds()) || sleep(100, false), DEADLINE_MS)

  /** The number of answers with a notice. */
  count = async (notice) => (await this.text()).match(notice)?.length ?? 0
  shows = (text) =>
    this.#until(text, async () => squeezed(await this.text()).includes(squeezed(text)))

  /** Resolves to the provider's call when that has ended or is paused. */
  async ask(text, plan = {}) {
    provider.plan = plan
    const known = provider.calls.length
    const input = this.page.getByLabel("Your message")
    await input.fill(text)
    await this.page.getByRole("button", { name: "Send" }).click()
    await this.#until("the input is cleared", async () => !(await input.inputValue()))
    await this.shows(text)
    await this.#until("a call of the provider", () => provider.calls.length > known)
    const call = provider.calls[known]
    await this.#until("the end or pause of the call", () => call.isPaused || !call.isOpen)
    return call
  }

  /** Asks, and waits for the whole answer. Resolves to the texts of the prompt. */
  async receive(text, plan) {
    const call = await this.ask(text, plan)
    assert.equal(call.status, 200, this.app.log)
    await this.shows(text + call.text)
    await this.idle()
    return call.messages.map(textOf)
  }

  async stop(call) {
    await this.#stop().click()
    await this.#until("the model's connection is closed", () => !call.isOpen)
    await this.idle()
  }

  async idle() {
    await this.#stop().waitFor({ state: "hidden" })
    assert.ok(!(await this.page.content()).includes(SECRET), "the page shows the provider's error")
  }

  /** Waits until the page has more of these notices than before, also after a reload. */
  async gains(notice, before) {
    const hasGained = async () => (await this.count(notice)) > before
    await this.#until(`the notice ${notice}`, hasGained)
    await this.idle()
    await this.page.reload()
    await this.#until(`the notice ${notice} after a reload`, hasGained)
    await this.idle()
  }
}

test("the model refuses roles that do not alternate, and an oversized question", async () => {
  for (const texts of [["one", "two"], [OVERSIZED]]) {
    const messages = texts.map((content) => ({ role: "user", content }))
    assert.equal((await provider.complete({ messages })).status, 400)
  }
})

for (const [name, commandOf] of Object.entries({ ...EXAMPLES, ...(IS_REAL && GUIDES) })) {
  describe(name, () => {
    const visitor = new Visitor()
    before(() => visitor.start(commandOf()))
    after(() => Promise.all([visitor.page.close(), visitor.app.kill()]))

    test("an answer is marked as incomplete only at the token limit", async () => {
      await visitor.receive("Say hi.")
      const isCut = provider.calls.at(-1).reason === "length"
      assert.equal(await visitor.count(/Incomplete/g), Number(isCut))
    })

    test("an answer continues after a reload, and its cut remains visible", async () => {
      const notices = await visitor.count(/Incomplete/g)
      const call = await visitor.ask("Tell a story.", { isEndless: true, pauseAfter: 4 })
      await visitor.shows(`Tell a story.${call.text}`)
      await visitor.page.reload()
      await visitor.shows(`Tell a story.${call.text}`)
      call.release()
      await visitor.gains(/Incomplete/g, notices)
      assert.equal(call.reason, "length")
      await visitor.shows(`Tell a story.${call.text}`)
      assert.equal(provider.calls.at(-1), call)
    })

    test("after a late stop, the model sees the text so far", async () => {
      const call = await visitor.ask("Name colours.", { isEndless: true, pauseAfter: 4 })
      await visitor.shows(`Name colours.${call.text}`)
      await visitor.stop(call)
      const prompt = await visitor.receive("Go on.")
      assert.deepEqual(
        prompt.slice(-3).map(squeezed),
        ["Name colours.", call.text, "Go on."].map(squeezed),
      )
    })

    test("after an early stop and a failure, both questions still reach the model", async () => {
      await visitor.stop(await visitor.ask("Name a city.", { isEndless: true, pauseAfter: 0 }))
      await visitor.ask("Name a river.", { status: 503 })
      await visitor.idle()
      const prompt = await visitor.receive("Try again.")
      assert.equal(squeezed(prompt.at(-1)), squeezed("Name a city. Name a river. Try again."))
    })

    test("an oversized question is marked as refused, and does not block later ones", async () => {
      assert.equal((await visitor.ask(OVERSIZED)).status, 400)
      await visitor.gains(/refused/gi, 0)
      for (const text of ["Say bye.", "Thanks."]) {
        const prompt = await visitor.receive(text)
        assert.deepEqual([prompt[0], prompt.at(-1)], ["Say hi.", text])
      }
    })
  })
}
