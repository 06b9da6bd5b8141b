// Tabs in Node.js: the SDK's `Chat` with the transport.

import { Chat } from "@ai-sdk/react"
import { chatTransport } from "streamkeeper/chats/client"
import { controls } from "./controls.mjs"
import { has } from "./app.mjs"

export function nodeTab(url, { manual, chatOptions, ...settings } = {}) {
  const transport = chatTransport(url, settings)
  const { options, actions } = controls(
    () => chat,
    () => ({ ...transport.getState(), stop: transport.stop }),
    { manual },
  )
  const refusals = []
  const chat = new Chat({
    transport,
    ...options,
    ...chatOptions,
    onError: ({ code }) => code && refusals.push(code),
  })
  const takeRefusal = () => refusals.splice(0).at(-1)
  const detach = transport.attach(chat)
  return {
    ...actions,
    sdk: chat,
    transport,
    takeRefusal,
    status: () => chat.status,
    close: () => (detach(), chat.stop()),
  }
}

/** A connected tab that is closed with the test. */
export async function openTab(t, chat, { manual, chatOptions, ...where } = {}) {
  const tab = nodeTab(chat.url(where), { manual, chatOptions })
  t.after(tab.close)
  await has(tab, "connection", "live")
  return tab
}
