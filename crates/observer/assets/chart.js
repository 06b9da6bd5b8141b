// Shows the values of a chart under the pointer, or at the place that the arrow keys choose.

/** Seconds between two values. */
const STEP = 5
/** The number of values in a full chart. */
const POINTS = 180
/** The size of the drawing in its own units. */
const [WIDTH, HEIGHT] = [300, 60]

/** How many values lie between the chosen one and the newest. */
let back = 0

const parts = (plot) => {
  const chart = plot.closest(".chart")
  return { readout: chart.querySelector(".readout"), axis: chart.querySelector(".axis"), cursor: plot.querySelector(".cursor") }
}

function show(plot, place) {
  const lines = [...plot.querySelectorAll("[data-values]")].map(({ dataset }) => [dataset.name, dataset.values.split(" ")])
  if (lines.length === 0) return
  back = Math.max(0, Math.min(place, lines[0][1].length - 1))
  const time = new Date(Date.now() - back * STEP * 1000).toLocaleTimeString("en-GB")
  const values = lines.map(([name, values]) => `${name} ${values.at(-1 - back)} ${plot.dataset.unit}`.trim())
  const { readout, axis, cursor } = parts(plot)
  cursor.setAttribute("d", `M${WIDTH * (1 - back / (POINTS - 1))} 0 V${HEIGHT}`)
  const isIdle = plot.dataset.idle && lines.every(([, values]) => values.at(-1 - back) === "0")
  readout.textContent = `${time}: ${isIdle ? plot.dataset.idle : values.join(", ")}`
  readout.hidden = false
  axis.hidden = true
}

function clear(plot) {
  const { readout, axis, cursor } = parts(plot)
  cursor.removeAttribute("d")
  readout.hidden = true
  axis.hidden = false
  back = 0
}

const plotOf = (event) => event.target.closest?.(".plot")

document.addEventListener("pointermove", (event) => {
  const plot = plotOf(event)
  if (!plot) return
  const { right, width } = plot.querySelector("svg").getBoundingClientRect()
  show(plot, Math.round(((right - event.clientX) / width) * (POINTS - 1)))
})
document.addEventListener("keydown", (event) => {
  const plot = plotOf(event)
  const move = { ArrowLeft: 1, ArrowRight: -1 }[event.key]
  if (!plot || !move) return
  event.preventDefault()
  show(plot, parts(plot).readout.hidden ? 0 : back + move)
})
for (const leaving of ["pointerout", "focusout"]) {
  document.addEventListener(leaving, (event) => {
    const plot = plotOf(event)
    if (plot && !plot.contains(event.relatedTarget)) clear(plot)
  })
}
