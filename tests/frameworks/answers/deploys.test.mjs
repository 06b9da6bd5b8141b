// A deploy of each set-up that the guides of `keep` show, with the files and commands of those guides.
// The long form adds Next.js, and its answers take a minute.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { IS_LONG, Program, eventually, freePort, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { Chat, blockOf } from "./kit.mjs"

const root = join(import.meta.dirname, "../../..")
const guide = readFileSync(join(root, "docs/ai/answers-devices.md"), "utf8")
const line = (pattern) => guide.split("\n").find((text) => pattern.test(text))
const ANSWER_MS = IS_LONG ? 60_000 : 3000

/** A folder with the guide's chat.js, in which these commands have run. */
function project(parent, ...commands) {
  const cwd = newFolder(parent)
  writeFileSync(join(cwd, "package.json"), '{"type":"module"}')
  writeFileSync(join(cwd, "chat.js"), blockOf("mergeQuestion("))
  execFileSync("bash", ["-ec", commands.join("\n")], {
    cwd,
    env: { ...process.env, CLONE: root, NEXT_TELEMETRY_DISABLED: "1" },
  })
  return cwd
}

const folder = project(tmpdir(), line(/^cp .*server\.js/), line(/^cp .*app\.py/))
symlinkSync(join(import.meta.dirname, "apps/node_modules"), join(folder, "node_modules"))
const uvicorn = line(/^uvicorn .*graceful/).replace(/\d+$/, "${SHUTDOWN_SECONDS:-$&}")
const SETUPS = {
  Hono: { folder, words: 56, command: line(/^node server/) },
  FastAPI: { folder, words: 35, command: `${process.env.STREAMKEEPER_PYTHON ?? "python3"} -m ${uvicorn} --port $PORT` },
}
if (IS_LONG) {
  const { installNpm } = await import("../../../sdk/suite/kit/install.js")
  const parent = installNpm(
    "next-guide",
    line(/^npm install ai@/)
      .split(" ")
      .slice(2)
      .concat(line(/^npm install next/).split(" ")[2]),
  )
  const unpack = "tar -xzf streamkeeper-*.tgz --transform=s,^package,node_modules/streamkeeper,"
  const built = project(
    parent,
    /\$\((npm pack .*)\)/.exec(guide)[1],
    unpack,
    line(/^cp .*server\.js/),
    line(/^cp .*instrumentation/),
    line(/^npx next build/),
  )
  SETUPS["Next.js"] = { folder: built, words: 56, command: `../${line(/^node_modules.*next start/)} -H 127.0.0.1` }
}

const server = await Program.server().start()
after(() => Program.endAll())

async function start({ folder, command }, ...variables) {
  const port = await freePort()
  const script = `cd '${folder}'; echo listening on http://127.0.0.1:$PORT; exec ${command}`
  variables.push(
    `PORT=${port}`,
    `STREAM_URL=${server.url}/v1/stream`,
    `PYTHONPATH=${root}/sdk/python`,
    "NEXT_TELEMETRY_DISABLED=1",
  )
  const worker = await new Program(["env", ...variables, "bash", "-c", script]).start()
  await eventually("the start", () => new Chat().messages(worker).catch(() => false), 300_000)
  return worker
}

/** Sends SIGTERM, and returns the milliseconds until the exit. The deadline of the guides is much later. */
async function terminate(worker) {
  const began = Date.now()
  worker.kill("SIGTERM")
  await eventually("the exit", () => !worker.isRunning, ANSWER_MS + 120_000)
  return Date.now() - began
}

async function deploy(context, setup) {
  const pace = `PACE=${Math.ceil(ANSWER_MS / setup.words)}`
  const successor = await start(setup)
  async function interrupt(hasTab, ...variables) {
    const worker = await start(setup, ...variables)
    const chat = new Chat()
    const reader = await chat.ask(worker, "Hello").has(1)
    if (!hasTab) await reader.leave()
    context.diagnostic(`${variables}, ${hasTab ? "a" : "no"} tab: exit after ${await terminate(worker)} ms`)
    const [, { metadata }] = await chat.messages(successor)
    const [, text] = await chat.history(successor)
    assert.ok(text.startsWith(reader.text), text)
    return { end: await reader.done, isWhole: text.includes("every tab."), isPartial: metadata.isPartial }
  }
  async function finishes(hasTab) {
    const end = hasTab ? "finished" : "left"
    assert.deepEqual(await interrupt(hasTab, pace), { end, isWhole: true, isPartial: false })
  }
  async function outlasts(hasTab) {
    const end = hasTab ? "error" : "left"
    assert.deepEqual(await interrupt(hasTab, "PACE=2000", "SHUTDOWN_SECONDS=1"), {
      end,
      isWhole: false,
      isPartial: true,
    })
  }
  await Promise.all([finishes(false), outlasts(true), ...(IS_LONG ? [finishes(true), outlasts(false)] : [])])
  context.diagnostic(`idle: exit after ${await terminate(successor)} ms`)
}

describe(
  "a deploy finishes answers, saves those that outlast its deadline, and does not delay an idle worker",
  { concurrency: true },
  () => {
    for (const [name, setup] of Object.entries(SETUPS)) test(name, (context) => deploy(context, setup))
  },
)
