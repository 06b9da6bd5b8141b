// Ends servers and removes their temporary data when this process has ended, however it has ended.

import { spawn, type ChildProcess } from "node:child_process"
import { mkdtempSync, rmSync, statfsSync, writeFileSync } from "node:fs"
import type { Socket } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"

/**
 * Standard input ends when the parent does. `$1` has a file for each running server, and the data
 * of those in memory.
 */
const SCRIPT = `
read -r _
for file in "$1"/*.pid; do
  [ -f "$file" ] && kill -9 "$(basename "$file" .pid)"
done
rm -rf "$1" || { sleep 1; rm -rf "$1"; }
`

/** A file system in memory with less room is not used, in bytes. Containers often have 64 MiB. */
const ROOM = 1 << 28

let folder: string | undefined

/** Starts the guard at the first call. Returns the folder that it removes. */
function guarded() {
  if (folder) return folder
  folder = mkdtempSync(join(isRoomy("/dev/shm") ? "/dev/shm" : tmpdir(), "streamkeeper-"))
  const guard = spawn("/bin/sh", ["-c", SCRIPT, "sh", folder], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  })
  // Without a shell the folder stays, and a server outlives a process that is killed.
  guard.on("error", () => {})
  // Neither the guard nor its pipe keeps this process running.
  guard.unref()
  // In Bun the pipe is no socket, and does not keep it running either.
  const input = guard.stdin as Partial<Socket>
  input.unref?.()
  return folder
}

function isRoomy(path: string) {
  try {
    const { bavail, bsize } = statfsSync(path)
    return bavail * bsize > ROOM
  } catch {
    return false
  }
}

/** A new folder for data that is not needed after this process. */
export function temporaryFolder() {
  return mkdtempSync(join(guarded(), "data-"))
}

/** Ends a child when this process ends. */
export function guard(child: ChildProcess) {
  if (!child.pid) return
  const file = join(guarded(), `${child.pid}.pid`)
  writeFileSync(file, "")
  child.once("exit", () => rmSync(file, { force: true }))
}
