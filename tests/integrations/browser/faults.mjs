// What happens to readers: a restart of the server, a proxy that responds in its place, and broken connections.

import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { Program, freePort, newFolder, proxy } from "../../../sdk/js/test/kit/index.mjs"

/** Stops a program for 8 s, which outlasts a browser's first retry. `meanwhile` may prolong that. */
export async function restart(program, signal, meanwhile) {
  await program.kill(signal)
  try {
    await Promise.all([sleep(8000), meanwhile?.()])
  } finally {
    await program.start()
  }
}

/** Starts nginx, which responds with 502 while the server is down. */
export async function nginxBefore(server) {
  const port = await freePort()
  const folder = newFolder()
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path temporary;`)
  const location = `proxy_pass ${server.url}; proxy_http_version 1.1; proxy_set_header Host $http_host;`
  const http = `access_log off; ${paths.join(" ")} server { listen 127.0.0.1:${port}; location / { ${location} } }`
  writeFileSync(join(folder, "nginx.conf"), `daemon off; master_process off; pid pid; events {} http { ${http} }`)
  return new Program(["nginx", "-p", folder, "-e", "stderr", "-c", "nginx.conf"], { port }).start()
}

/** Starts a proxy whose `cut` closes the connections of all running responses, and returns their number. */
export async function networkBefore(context, server) {
  const running = new Set()
  const network = await proxy(context, server, (_, response) => {
    running.add(response.on("close", () => running.delete(response)))
  })
  return Object.assign(network, { cut: () => [...running].map((response) => response.destroy()).length })
}
