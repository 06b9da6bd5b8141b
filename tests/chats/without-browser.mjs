// Runs these files in one process, with the same server and workers.

import "./storage.test.mjs"
import "./failures.test.mjs"
import "./answers.test.mjs"
import "./costs.test.mjs"
import "./round-trips.test.mjs"
import "./list.test.mjs"
import "./limits.test.mjs"
import "./account.test.mjs"
import "./groups.test.mjs"
import "./ownership.test.mjs"
import "./imports.test.mjs"
import "./billing.test.mjs"
