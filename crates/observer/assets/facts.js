// Keeps the facts at the head of a stream's page current: its size, and the time until it expires.

const by = (id) => document.getElementById(id)
const isFolded = "folded" in by("stream").dataset

function plural(count) {
  const counted = `${count.toLocaleString("en").replaceAll(",", "\u202f")} message${count === 1 ? "" : "s"}`
  return isFolded ? `${counted} written` : counted
}

function readable(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]
  const unit = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return `${(bytes / 1024 ** unit).toFixed(unit && 1)} ${units[unit]}`
}

let measuring = 0
/** Asks how much the stream holds, at most once a second. HEAD renews no TTL. */
export function measure(target) {
  measuring ||= setTimeout(async () => {
    measuring = 0
    const response = await fetch(target, { method: "HEAD", cache: "no-store" }).catch(() => null)
    if (!response?.headers.has("stream-bytes")) return
    const count = response.headers.get("stream-message-count")
    const size = readable(Number(response.headers.get("stream-bytes")))
    by("size").textContent = count === null ? size : `${plural(Number(count))}, ${size}`
  }, 1000)
}

const ends = by("ends")
function countDown() {
  const seconds = Math.ceil((Date.parse(ends.dateTime) - Date.now()) / 1000)
  const units = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]]
  const first = Math.max(0, units.findIndex(([size]) => seconds >= size))
  const parts = units.slice(first, first + 2).map(([size, unit], at) => {
    const whole = at === 0 ? seconds : seconds % units[first][0]
    return `${Math.floor(whole / size)} ${unit}`
  })
  ends.textContent = seconds > 0 ? `in ${parts.join(" ")}` : "now"
  if (seconds > 0) setTimeout(countDown, 1000)
}
if (ends) {
  ends.title = ends.textContent
  countDown()
}
