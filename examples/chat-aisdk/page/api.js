export const chatUrl = (id) => `/api/chats/${encodeURIComponent(id)}`

/** A request beside those of the transport. Its error is fit to be shown. */
export async function api(method, url) {
  const response = await fetch(url, { method }).catch(() => undefined)
  if (!response?.ok)
    throw new Error((await response?.text()) || "The application cannot be reached.")
  return response.status === 204 ? undefined : response.json()
}
