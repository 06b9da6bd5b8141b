// The example `examples/chat-aisdk` in Chromium.

import { browserRows } from "./browser.mjs"
import { startApplication } from "./kit.mjs"

browserRows(startApplication)
