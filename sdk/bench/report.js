// The results as a Markdown table and as a chart.

import { quantile, sum } from "./usage.js"

/** @import { Figures } from "./round.js" */
/** @typedef {{ scenario: string, language: string, count: number, ours: Figures, baseline: Figures }} Result */

/** @type {Record<string, string>} */
export const LANGUAGES = { node: "Node.js", python: "Python" }
const COLUMNS = {
  tokensPerSecond: "tokens/s",
  busyPercent: "busy, %",
  workerMicros: "worker, µs",
  storeMicros: "store, µs",
  memoryMiB: "memory, MiB",
  p99Ms: "delay p99, ms",
  firstMs: "first token, ms",
  incomplete: "incomplete",
}
const WITH_RATIO = ["workerMicros", "storeMicros", "memoryMiB"]

/** The median of each figure. Incomplete answers are added up, so that none is hidden. @param {Figures[]} rounds */
export function medians(rounds) {
  const columns = Object.keys(rounds[0]).map((key) => ({ key, values: rounds.map((figures) => figures[key]) }))
  return Object.fromEntries(columns.map(({ key, values }) => [key, key === "incomplete" ? sum(values) : quantile(values, 0.5)]))
}

/** @param {number} value */
export const rounded = (value) => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 })

/** @param {string[]} titles @param {string[][]} rows */
export const markdown = (titles, rows) => [titles, titles.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`).join("\n")

/** @param {Result[]} results */
export function table(results) {
  const rows = results.map(({ scenario, language, count, ours, baseline }) => {
    const cells = Object.keys(COLUMNS).map((key) => {
      const ratio = WITH_RATIO.includes(key) ? ` = **${(ours[key] / baseline[key]).toFixed(2)}**` : ""
      return Number.isNaN(ours[key]) ? "" : `${rounded(ours[key])} / ${rounded(baseline[key])}${ratio}`
    })
    return [scenario, LANGUAGES[language] ?? "", rounded(count), ...cells]
  })
  return markdown(["scenario", "worker", "answers", ...Object.values(COLUMNS)], rows)
}

/** Bars for the processor time of a token, from the scenarios `answers` and `server`. @param {Result[]} results */
export function chart(results) {
  const [LEFT, BAR, TOP, ROW] = [230, 400, 84, 50]
  const COLORS = ["#2563eb", "#9aa5b1"]
  const rows = results
    .filter(({ scenario }) => scenario === "answers" || scenario === "server")
    .map(({ language, count, ours, baseline }) => ({
      label: `${language in LANGUAGES ? `${LANGUAGES[language]} worker` : "Server"}, ${rounded(count)} answers`,
      values: [ours, baseline].map((figures) => (language in LANGUAGES ? figures.workerMicros : figures.storeMicros)),
    }))
  const scale = BAR / Math.max(...rows.flatMap(({ values }) => values))
  /** @param {number} x @param {number} y @param {number} width @param {number} series @param {string} label */
  const bar = (x, y, width, series, label) =>
    `<rect x="${x}" y="${y}" width="${width}" height="16" rx="2" fill="${COLORS[series]}"/>` +
    `<text x="${x + width + 6}" y="${y + 13}">${label}</text>`
  const title = "Processor time for one durable token (less is better)"
  const height = TOP + rows.length * ROW
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="720" height="${height}" viewBox="0 0 720 ${height}" role="img"`,
    ` font-family="system-ui, sans-serif" font-size="13" fill="#1f2933"><title>${title}</title>`,
    `<rect width="720" height="${height}" rx="8" fill="#fff"/>`,
    `<text x="20" y="30" font-size="16" font-weight="600">${title}</text>`,
    bar(20, 44, 16, 0, "Streamkeeper"),
    bar(160, 44, 16, 1, "Redis stream, appendfsync always"),
    ...rows.flatMap(({ label, values }, row) => [
      `<text x="20" y="${TOP + row * ROW + 22}">${label}</text>`,
      ...values.map((value, series) => bar(LEFT, TOP + row * ROW + series * 18, Math.ceil(value * scale), series, `${rounded(value)} µs`)),
    ]),
    "</svg>\n",
  ].join("\n")
}
