import { notFound } from "next/navigation"
import { after } from "next/server"
import { load, resume, send, stop } from "../../../../chat.js"

/** Everybody is the same user here. Return the user of your login. */
async function user(request) {
  return "guest"
}

export async function GET(request, { params }) {
  const [id, verb] = (await params).path ?? notFound()
  if (verb === "stream") return resume(id, await user(request), request)
  return verb ? notFound() : load(id, await user(request))
}

export async function POST(request, { params }) {
  const [id, verb] = (await params).path ?? []
  if (verb === "stop") return stop(id, await user(request), request.nextUrl.searchParams.get("answer"))
  // Without `after`, Next.js would not wait for an answer whose tab is closed.
  return id ? notFound() : send(request, await user(request), after)
}
