// Runs these files in one process, with the same server and workers.

import "./storage.test.mjs"
import "./failures.test.mjs"
