// Deletes all streams of the server whose URL is the argument. A program of its own, so that its
// caller can wait for it.

/** Number of streams that are deleted at the same time. */
const BATCH = 50

async function clear() {
  const streams = `${process.argv[2]}/v1/stream/`
  for (let after = ""; after !== undefined;) {
    const listing = await (
      await fetch(`${streams}?limit=${BATCH}&after=${encodeURIComponent(after)}`)
    ).json()
    const deletions = listing.streams.map(async ({ name }: { name: string }) => {
      const response = await fetch(streams + encodeURIComponent(name), { method: "DELETE" })
      // Another client may have deleted it.
      if (!response.ok && ![404, 410].includes(response.status))
        throw new Error(`DELETE ${name}: ${response.status}`)
    })
    await Promise.all(deletions)
    after = listing.next
  }
}

clear()
