// One application for all test files that a process imports. Its start costs more than most tests.

import { after } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { ChatApp } from "./app.mjs"

export const app = await new ChatApp().start("--page-size", "16KiB", "--max-body", "1MiB")
after(() => Program.endAll())
