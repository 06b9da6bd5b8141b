// Runs before the tests. It names the missing programs, and installs the selected set-ups. The test
// files run at the same time, so they would otherwise install into the same folders at once.

import { isOnPath } from "../kit/install.js"
import { SELECTED, prepare } from "./index.js"

/** The programs that the suite does not install, and where to get them. */
const NEEDED = {
  caddy: "micromamba install -c conda-forge caddy",
  nginx: "apt-get install nginx-light",
  openssl: "apt-get install openssl",
  ps: "apt-get install procps",
  python3: "apt-get install python3-venv",
  traefik: "micromamba install -c conda-forge traefik",
}

const missing = Object.entries(NEEDED).filter(([program]) => !isOnPath(program))
for (const [program, command] of missing)
  console.error(`error: the suite needs ${program} on PATH. Install it with: ${command}`)
if (missing.length) process.exit(1)

SELECTED.forEach(prepare)
