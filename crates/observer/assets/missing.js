// Waits for the stream that this page was opened for, or creates it, and shows it.

import { reloadWhenCreated } from "./waiting.js"

const page = document.getElementById("missing")
const { url } = page.dataset
reloadWhenCreated(url).catch(({ message }) => page.querySelector("p").replaceChildren(message))

const form = document.getElementById("create")
const answer = document.getElementById("answer")

form?.addEventListener("submit", async (event) => {
  event.preventDefault()
  const type = document.getElementById("type").value
  try {
    const response = await fetch(url, { method: "PUT", headers: { "content-type": type } })
    if (!response.ok) throw new Error((await response.json()).detail)
    location.reload()
  } catch (error) {
    answer.textContent = `Not created: ${error.message}`
    answer.dataset.kind = "bad"
  }
})
