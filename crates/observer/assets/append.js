// Appends what visitors type, or a file that they choose, to the stream of the page.

const by = (id) => document.getElementById(id)
const { url, type, query } = by("stream").dataset

const form = by("append")
let isSending = false
form?.addEventListener("submit", async (event) => {
  event.preventDefault()
  if (isSending) return
  isSending = true
  const answer = by("answer")
  answer.textContent = "Appending"
  answer.dataset.kind = ""
  const input = by("text")
  try {
    const target = query ? `${url}?${query}` : url
    const headers = { "content-type": type }
    const response = await fetch(target, { method: "POST", headers, body: input.files?.[0] ?? input.value })
    if (!response.ok) throw new Error((await response.json()).detail)
    answer.textContent = `Appended: ${response.headers.get("stream-next-offset")}`
    form.reset()
  } catch (error) {
    answer.textContent = `Not appended: ${error.message}`
    answer.dataset.kind = "bad"
  }
  isSending = false
})
form?.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) form.requestSubmit()
})
