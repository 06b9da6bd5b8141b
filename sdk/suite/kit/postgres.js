// A PostgreSQL server with a table of sessions. The session `secret` belongs to the user `ann`.

import { execFileSync } from "node:child_process"
import { chmodSync } from "node:fs"
import { join } from "node:path"
import { Program, freePort, newFolder } from "../../js/test/kit/index.mjs"
import { postgresFolder } from "./install.js"

/** PostgreSQL refuses to run as root. */
const UNPRIVILEGED =
  process.getuid?.() === 0 ? ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] : []

export async function startPostgres() {
  const bin = postgresFolder()
  const folder = newFolder()
  chmodSync(folder, 0o777)
  const data = join(folder, "data")
  const [program, ...flags] = [...UNPRIVILEGED, join(bin, "initdb"), "-U", "postgres", data]
  execFileSync(program, [...flags, "--auth=trust", "--no-sync"], { cwd: folder })

  const port = await freePort()
  const command = [join(bin, "postgres"), "-D", data, "-h", "127.0.0.1", "-p", port, "-k", "", "-F"]
  const server = await new Program([...UNPRIVILEGED, ...command], {
    port,
    cwd: folder,
    hasChildren: true,
    isReady: (log) => log.includes("ready to accept connections"),
  }).start()
  const table = "create table sessions as select text 'secret' as token, text 'ann' as name"
  execFileSync(join(bin, "psql"), [`postgresql://postgres@127.0.0.1:${port}`, "-c", table])

  /** Ends all connections, as a failover does. */
  async function restart() {
    await server.kill("SIGINT")
    await server.start()
  }
  return { port, restart }
}
