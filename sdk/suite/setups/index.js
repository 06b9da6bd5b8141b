// The list of set-ups, and how one of their workers starts.

import { IS_LONG, Program, freePort, newFolder } from "../../js/test/kit/index.mjs"
import { Chat } from "../kit/client.js"
import { MODEL_URL } from "../kit/provider.js"
import { JAVASCRIPT } from "./javascript.js"
import { PYTHON } from "./python.js"

/** @import { Launch } from "./setup.js" */

export const SETUPS = { ...JAVASCRIPT, ...PYTHON }
/** One light set-up of each language. */
const QUICK = ["hono", "uvicorn"]
const named = process.env.STREAMKEEPER_SETUPS?.split(",")
/** The set-ups for the behaviours. */
export const SELECTED = named ?? (IS_LONG ? Object.keys(SETUPS) : QUICK)
/** The set-ups for the faulty proxy and the kills. */
export const LANGUAGES = named ?? QUICK

/** @type {Record<string, Launch>} */
const prepared = {}

/**
 * Installs and builds a set-up, once.
 * @param {string} name
 */
export function prepare(name) {
  if (!Object.hasOwn(SETUPS, name))
    throw new Error(`STREAMKEEPER_SETUPS: "${name}" is not one of ${Object.keys(SETUPS)}`)
  return (prepared[name] ??= SETUPS[name].prepare())
}

/**
 * @param {string} name
 * @param {{ url: string }} server
 * @param {object} options options of the package
 * @param {NodeJS.ProcessEnv} [more]
 */
export async function startWorker(name, server, options, more) {
  const launch = prepare(name)
  const port = await freePort()
  const env = {
    PORT: `${port}`,
    STREAM_URL: `${server.url}/v1/stream`,
    MODEL_URL,
    TMPDIR: newFolder(),
    ANSWER_OPTIONS: JSON.stringify(options),
    DRAIN_SECONDS: "12",
    ...launch.env,
    ...more,
  }
  // Some servers listen before they have loaded the application. An invalid name needs no
  // Streamkeeper.
  const isReady = async () =>
    (await new Chat("..").resume({ url: `http://127.0.0.1:${port}` }).ended()).status === 400
  const command = [
    launch.program,
    ...launch.args.replace("PORT", env.PORT).replace("DRAIN_SECONDS", env.DRAIN_SECONDS).split(" "),
  ]
  return new Program(command, { port, env, isReady, cwd: launch.cwd, hasChildren: true }).start()
}
