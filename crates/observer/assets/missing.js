// Waits for the stream that this page was opened for, or creates it, and shows it.

import { reloadWhenCreated } from "./waiting.js"

const page = document.getElementById("missing")
const { url } = page.dataset
reloadWhenCreated(url).catch(({ code, message }) => {
  // The server answers this page's address with the form.
  const signIn = Object.assign(document.createElement("a"), { href: location.href.split("#")[0], textContent: "Sign in" })
  const cause = code === "unauthorized" ? ["Your key or link is no longer valid. ", signIn] : [message]
  page.querySelector("p").replaceChildren(...cause)
})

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
