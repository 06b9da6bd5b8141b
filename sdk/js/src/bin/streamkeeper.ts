#!/usr/bin/env node
// Runs the binary of this platform with the same arguments, signals and exit status.

import { spawn } from "node:child_process"
import fs from "node:fs"
import { constants } from "node:os"
import { binaryPath } from "../binary.ts"
import { guard } from "../test-server/guard.ts"

const FORWARDED: NodeJS.Signals[] = [
  "SIGINT",
  "SIGTERM",
  "SIGHUP",
  "SIGQUIT",
  "SIGCONT",
  "SIGWINCH",
]

function fail(error: unknown): never {
  process.stderr.write(`streamkeeper: ${error instanceof Error ? error.message : error}\n`)
  process.exit(1)
}

function locate(): string {
  try {
    return binaryPath()
  } catch (error) {
    return fail(error)
  }
}

/** Whether the path alone finds a program. `execve` searches no PATH, and aborts if it fails. */
function isProgram(path: string) {
  try {
    fs.accessSync(path, fs.constants.X_OK)
    return path.includes("/") && fs.statSync(path).isFile()
  } catch {
    return false
  }
}

/**
 * The child has a process group of its own, so it gets a signal to ours only once: the server takes
 * a second one as "stop at once".
 */
function runAsChild(path: string, flags: string[]) {
  const child = spawn(path, flags, { stdio: "inherit", detached: true })
  guard(child)
  for (const signal of FORWARDED) process.on(signal, () => child.kill(signal))
  process.on("SIGTSTP", () => {
    child.kill("SIGSTOP")
    process.kill(process.pid, "SIGSTOP")
  })
  child.on("error", fail)
  child.on("exit", (status, signal) =>
    process.exit(status ?? 128 + (signal ? constants.signals[signal] : 0)),
  )
}

const path = locate()
const flags = process.argv.slice(2)
// The binary takes the place of this process, unless another runtime than Node.js lacks `execve`.
if (process.execve && isProgram(path)) process.execve(path, [path, ...flags], process.env)
else runAsChild(path, flags)
