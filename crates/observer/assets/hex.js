// Bytes as hexadecimal digits and as characters.

/** A line for each 16 bytes: their digits, a tab, and their characters. */
export function hex(bytes) {
  const lines = []
  for (let row = 0; row < bytes.length; row += 16) {
    const part = [...bytes.subarray(row, row + 16)]
    const digits = part.map((byte) => byte.toString(16).padStart(2, "0")).join(" ")
    const text = part.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("")
    lines.push(`${digits}\t${text}`)
  }
  return lines.join("\n")
}

/** The lines of `hex` as columns, so that each column can wrap on a narrow screen. */
export function hexColumns(text, start) {
  const lines = text.split("\n").map((line, at) => [start + BigInt(16 * at), ...line.split("\t")])
  const column = (name, at) => {
    const textContent = lines.map((line) => line[at]).join("\n")
    return Object.assign(document.createElement("pre"), { className: name, textContent })
  }
  const all = Object.assign(document.createElement("div"), { className: "hex" })
  all.append(...["positions", "digits", "characters"].map(column))
  return all
}
