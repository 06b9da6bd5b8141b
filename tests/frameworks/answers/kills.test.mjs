// Random kills around the example `examples/chat-aisdk`.

import { killCampaign } from "./kills.mjs"
import { startApplication } from "./kit.mjs"

killCampaign(startApplication)
