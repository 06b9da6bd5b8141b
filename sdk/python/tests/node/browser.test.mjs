// `apps/minimal.py` in Chromium: with `useChat`, and with its own page.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { open, until } from "../../../../tests/integrations/browser/kit.mjs";
import { browserRows } from "../../../../tests/frameworks/answers/browser.mjs";
import {
  example,
  prints,
  words,
} from "../../../../tests/frameworks/answers/kit.mjs";
import { Program } from "../../../js/test/kit/index.mjs";
import { startPython } from "./kit.mjs";

const PAGE = mkdtempSync(join(tmpdir(), "streamkeeper-page-"));
after(() => rmSync(PAGE, { recursive: true }));
const { buildSync } = createRequire(join(example, "package.json"))("esbuild");
buildSync({
  entryPoints: [join(example, "page.jsx")],
  bundle: true,
  format: "esm",
  jsx: "automatic",
  minify: true,
  outdir: PAGE,
});
writeFileSync(
  join(PAGE, "index.html"),
  '<link rel="icon" href="data:,"><main></main><script type="module" src="/page.js"></script>',
);

test("the page of the example continues after a reload, and stops in every tab", async () => {
  const server = await Program.server().start();
  const worker = await startPython({ STREAM_URL: `${server.url}/v1/stream` });
  const page = await open(worker.url);
  const shows = (tab, ...texts) =>
    until(
      tab,
      "the messages",
      async () => (await tab.locator("main p").allTextContents()).join("|"),
      texts.join("|"),
    );
  async function ask(question) {
    await page.getByRole("button", { name: "Send" }).waitFor();
    await page.getByLabel("Your message").fill(question);
    await page.keyboard.press("Enter");
  }

  const questions = ["<b>a 30 40", "b 9 10 pause=2:600000"];
  await ask(questions[0]);
  await page.locator(".assistant").waitFor();
  await page.reload();
  await shows(page, questions[0], words("<b>a", 30));
  await ask(questions[1]);
  const all = [questions[0], words("<b>a", 30), questions[1], words("b", 2)];
  await shows(page, ...all);
  const other = await open(page.url(), { context: page.context() });
  await shows(other, ...all);
  await other.getByRole("button", { name: "Stop" }).click();
  await prints(worker, "aborted b");
  await other.reload();
  for (const tab of [page, other]) {
    await tab.getByRole("alert").getByText("The answer was stopped.").waitFor();
    await shows(tab, ...all);
  }
  assert.deepEqual([...page.wrong, ...other.wrong], []);
});

// These tests also end the browser and all programs.
browserRows((env) => startPython({ ...env, PAGE }));
