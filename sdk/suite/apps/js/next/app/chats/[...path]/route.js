import { after } from "next/server.js"
import { createChat, route } from "../../../../chat.js"

const chat = createChat(process.env, { waitUntil: after })

/** @param {Request} request */
export const GET = (request) => route(chat, request)
export const POST = GET
