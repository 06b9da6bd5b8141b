// Links to a part of a stream, and the buttons that share one: through the clipboard, and as a QR code.

const by = (id) => document.getElementById(id)

/** The parameter with the position to which a link scrolls. The holder of a signed URL may add this name. */
const END = "cursor"

/** The filter is in the fragment, which a signature does not cover. @param {string} [filter] */
const fragmentOf = (filter) => (filter ? String(new URLSearchParams({ filter })) : "")

/**
 * Returns a link to this page that begins at `offset`, scrolls to `end`, and shows the messages that contain `filter`.
 * @param {string} offset @param {{ end?: bigint, filter?: string }} options
 */
export function here(offset, { end, filter } = {}) {
  const link = new URL(location.href)
  link.hash = fragmentOf(filter)
  link.searchParams.set("offset", offset)
  if (end) link.searchParams.set(END, String(end))
  else link.searchParams.delete(END)
  return link.href
}

/** Returns the position to which the address of this page scrolls, or 0. */
export function linkedEnd() {
  const end = new URLSearchParams(location.search).get(END) ?? ""
  return /^\d+$/.test(end) ? BigInt(end) : 0n
}

/** Returns the filter in the address of this page. */
export const linkedFilter = () => new URLSearchParams(location.hash.slice(1)).get("filter") ?? ""

/**
 * Keeps the filter in the address of this page, and in links to it.
 * @param {HTMLInputElement} filter @param {Iterable<HTMLAnchorElement>} links
 */
export function keepFilter(filter, links) {
  filter.addEventListener("input", () => {
    const address = new URL(location.href)
    address.hash = fragmentOf(filter.value)
    history.replaceState(null, "", address)
  })
  for (const link of links) {
    link.addEventListener("click", (event) => {
      link.hash = fragmentOf(filter.value)
      // A browser loads nothing if only the fragment changes.
      if (link.hash && link.search === location.search) setTimeout(() => event.defaultPrevented || location.reload())
    })
  }
}

/** @param {() => string} currentLink */
export function offerLink(currentLink) {
  by("share").addEventListener("click", async ({ target }) => {
    const link = currentLink()
    try {
      await navigator.clipboard.writeText(link)
      target.textContent = "Copied"
    } catch {
      // Pages without https have no clipboard.
      history.replaceState(null, "", link)
      target.textContent = "See the address bar"
    }
    setTimeout(() => (target.textContent = "Copy link"), 2000)
  })

  by("show-code").addEventListener("click", ({ target }) => {
    const code = by("code")
    code.hidden = !code.hidden
    target.setAttribute("aria-expanded", String(!code.hidden))
    if (code.hidden) return
    by("code-image").src = new URL(`qr.svg?link=${encodeURIComponent(currentLink())}`, import.meta.url)
    const notes = []
    if (/^(localhost|127\.|\[::1\])/.test(location.hostname)) notes.push("This address works on this machine only.")
    const isSigned = new URLSearchParams(location.search).has("ds-signature")
    if (isSigned) notes.push("It contains your credentials: anyone with the link has your access.")
    by("code-note").textContent = notes.join(" ")
  })
}
