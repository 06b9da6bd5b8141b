// The page of `examples/answers-fastapi` in Chromium.

import { join } from "node:path";
import { after } from "node:test";
import { outageRows } from "../../../../tests/frameworks/answers/outages.mjs";
import { endBrowser } from "../../../../tests/integrations/browser/kit.mjs";
import { Program } from "../../../js/test/kit/index.mjs";
import { startPython } from "./kit.mjs";

after(() => endBrowser().then(Program.endAll));

const server = await Program.server().start();
const variables = {
  STREAM_URL: `${server.url}/v1/stream`,
  // The server's folder is removed at the end.
  DATABASE: join(server.data, "chats.db"),
};
outageRows(
  () => startPython(variables, "example"),
  "A script writes this, word by word. Reload the page, open a second tab, or close this one and " +
    "come back: the answer continues, and nothing is shown twice. The button stops it for every tab.",
);
