// @ts-check
// The browser's side of a chat. It needs no framework, and does not import the AI SDK.
"use strict"

const { bodyOf } = require("./browser/body.js")
const { Session } = require("./browser/session.js")
const { randomId } = require("./browser/tab.js")
const { Transport } = require("./browser/transport.js")
const { ChatError } = require("./error.js")
const { aiSdk } = require("./formats/ai-sdk.js")
const { plainText } = require("./formats/plain-text.js")
const { runOf } = require("./records.js")

/**
 * @param {Session} session
 * @returns {import("./client").ChatFollower<any>}
 */
const followerOf = (session) => ({
  getState: () => session.state,
  subscribe(listener) {
    let state = session.state
    listener(state)
    return session.subscribe(() => state !== session.state && listener((state = session.state)))
  },
  stop: () => session.stop(),
  loadEarlier: () => session.loadEarlier(),
})

/** @type {typeof import("./client").connectChat} */
function connectChat(url, options = {}) {
  const session = new Session(url, options.format ?? aiSdk, options)
  /**
   * @param {import("./types").TurnKind} kind
   * @param {object} members
   * @param {object} [body]
   */
  async function send(kind, members, body) {
    const seen = runOf(session.view.last)
    await session.send({ kind, ...members, seen, body: bodyOf(options, body) })
  }
  /** @param {string} role */
  const lastId = (role) =>
    session.state.messages.filter((message) => message.role === role).at(-1)?.id
  /**
   * @param {string} [id]
   * @param {object} [body]
   */
  async function regenerate(id, body) {
    // With `newest`, the last question may be before the loaded messages.
    while (id === undefined && !lastId("user") && session.view.start) await session.loadEarlier()
    await send("regenerate", { id: id === undefined ? lastId("user") : id }, body)
  }
  return {
    ...followerOf(session),
    ask: (question, body) =>
      send("ask", { message: { id: randomId(), ...question, role: "user" } }, body),
    edit: (id, question, body) =>
      send("edit", { message: { ...question, id, role: "user" } }, body),
    regenerate,
    continue: (answers = [], body) => send("continue", { id: lastId("assistant"), answers }, body),
  }
}

/** @type {typeof import("./client").chatTransport} */
function chatTransport(url, options = {}) {
  const session = new Session(url, aiSdk, options)
  const transport = new Transport(String(url), session, options)
  return {
    ...followerOf(session),
    attach: (chat) => transport.attach(chat),
    clearRefusal: () => transport.clearRefusal(),
    sendMessages: (call) => transport.sendMessages(call),
    reconnectToStream: async () => null,
  }
}

module.exports = { ChatError, aiSdk, chatTransport, connectChat, plainText }
