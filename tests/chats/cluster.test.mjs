// An account on a cluster, from import to erasure.
// STREAMKEEPER_NATS_SERVER names the program `nats-server`.

import { after, test } from "node:test"
import { Program } from "../../sdk/js/test/kit/index.mjs"
import { runAccount } from "./kit/account.mjs"
import { Cluster } from "./kit/stores.mjs"
import { WORKER, ChatApp } from "./kit/app.mjs"

after(() => Program.endAll())

test("an account on a cluster is imported, used, restored, exported and erased", async (t) => {
  const cluster = await new Cluster(t).start()
  const app = await new ChatApp().startWith(cluster.server)
  // The second worker is always in JavaScript.
  app.workers = await Promise.all([app.worker(WORKER), app.worker()])
  // The restore has dropped all that was deleted earlier, but `erase` cannot know that.
  await runAccount(t, app, cluster, { workers: [0, 1], notErased: ["deleted_earlier"] })
})
