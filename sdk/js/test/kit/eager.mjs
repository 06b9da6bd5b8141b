// Makes the npm package open a live batch after the first append, and again after each failure.

import { LIVE } from "../../dist/core/live-route.js"

LIVE.often = 1
LIVE.pauseMs = 0
