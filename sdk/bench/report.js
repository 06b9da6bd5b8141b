// The results as a Markdown table and as a chart.

import { quantile, sum } from "./usage.js"

/** @import { Figures } from "./round.js" */
/**
 * @typedef {{ scenario: string, language: string, count: number, ours: Figures, baseline: Figures
 *   }} Result
 */

/** @type {Record<string, string>} */
export const LANGUAGES = { node: "Node.js", python: "Python" }
const COLUMNS = {
  tokensPerSecond: "tokens/s",
  busyPercent: "busy, %",
  storeBusyPercent: "store busy, %",
  workerMicros: "worker, µs",
  storeMicros: "store, µs",
  memoryMiB: "memory, MiB",
  p50Ms: "delay p50, ms",
  p99Ms: "delay p99, ms",
  firstMs: "first token, ms",
  followUpMs: "follow-up, ms",
  connectMs: "connection, ms",
  openMs: "open, ms",
  turnMs: "turn, ms",
  stopMs: "stop, ms",
  reconnectMs: "reconnect, ms",
  incomplete: "incomplete",
}
const WITH_RATIO = ["workerMicros", "storeMicros", "memoryMiB", "p50Ms"]

/**
 * The median of each figure. Incomplete answers are added up, so that none is hidden.
 * @param {Figures[]} rounds
 */
export function medians(rounds) {
  const columns = Object.keys(rounds[0]).map((key) => ({
    key,
    values: rounds.map((figures) => figures[key]),
  }))
  return Object.fromEntries(
    columns.map(({ key, values }) => [
      key,
      key === "incomplete" ? sum(values) : quantile(values, 0.5),
    ]),
  )
}

/** @param {number} value */
const rounded = (value) => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 })

/**
 * @param {Result} result
 * @param {string} key
 */
function cell({ ours, baseline }, key) {
  if (!Number.isFinite(ours[key])) return ""
  const values = [ours[key], baseline[key]].filter(Number.isFinite)
  const ratio =
    values.length === 2 && WITH_RATIO.includes(key)
      ? ` = **${(values[0] / values[1]).toFixed(2)}**`
      : ""
  return values.map(rounded).join(" / ") + ratio
}

/**
 * One table for each set of figures.
 * @param {Result[]} results
 */
export function tables(results) {
  const groups = [...Map.groupBy(results, ({ ours }) => Object.keys(ours).join()).values()]
  return groups.map(table).join("\n\n")
}

/** @param {Result[]} results */
function table(results) {
  const columns = Object.entries(COLUMNS).filter(([key]) => key in results[0].ours)
  const titles = ["scenario", "worker", "count", ...columns.map(([, title]) => title)]
  const rows = results.map((result) => [
    result.scenario,
    LANGUAGES[result.language] ?? "",
    rounded(result.count),
    ...columns.map(([key]) => cell(result, key)),
  ])
  return [titles, titles.map(() => "---"), ...rows]
    .map((cells) => `| ${cells.join(" | ")} |`)
    .join("\n")
}

/**
 * Bars for the processor time of a token, from the scenarios `answers` and `server`.
 * @param {Result[]} results
 */
export function chart(results) {
  const LEFT = 230
  const BAR = 400
  const TOP = 84
  const ROW = 50
  const COLORS = ["#2563eb", "#9aa5b1"]
  const rows = results
    .filter(({ scenario }) => scenario === "answers" || scenario === "server")
    .map(({ language, count, ours, baseline }) => ({
      label: `${language in LANGUAGES ? `${LANGUAGES[language]} worker` : "Server"}, ${rounded(count)} answers`,
      values: [ours, baseline].map((figures) =>
        language in LANGUAGES ? figures.workerMicros : figures.storeMicros,
      ),
    }))
  const scale = BAR / Math.max(...rows.flatMap(({ values }) => values))
  /**
   * @param {number} x
   * @param {number} y
   * @param {number} width
   * @param {number} series
   * @param {string} label
   */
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
      ...values.map((value, series) =>
        bar(
          LEFT,
          TOP + row * ROW + series * 18,
          Math.ceil(value * scale),
          series,
          `${rounded(value)} µs`,
        ),
      ),
    ]),
    "</svg>\n",
  ].join("\n")
}
