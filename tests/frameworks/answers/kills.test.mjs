// Random kills around the example of 0.1.2.

import { killCampaign } from "./kills.mjs"
import { startApplication } from "./kit.mjs"

killCampaign(startApplication)
