// One world for all test files that a process imports. Its start costs more than most tests.

import { after } from "node:test"
import { Program, World } from "./world.mjs"

export const world = await new World().start("--page-size", "16KiB", "--max-body", "1MiB")
after(() => Program.endAll())
