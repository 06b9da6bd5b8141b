// The AI examples, and the applications of the Python guides to chats. Each function returns the
// command that serves its page at PORT.

import { execFileSync } from "node:child_process"
import { cpSync, mkdirSync, readFileSync } from "node:fs"
import { symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { newFolder } from "../../../sdk/js/test/kit/index.mjs"

const root = join(import.meta.dirname, "../../..")
const example = (path) => join(root, "examples", path)
const scratch = newFolder()

// All chats have the page of chat-aisdk.
execFileSync("npm", ["run", "--silent", "build"], { cwd: example("chat-aisdk") })

const inFolder = (folder, ...command) => ["sh", "-c", 'cd "$0" && exec "$@"', folder, ...command]

function subfolder(name) {
  const folder = join(scratch, name)
  mkdirSync(folder)
  return folder
}

function python(folder, file) {
  const interpreter = process.env.STREAMKEEPER_PYTHON ?? "python3"
  const serve = [interpreter, join(root, "tests/chats/python/serve.py"), file]
  return inFolder(folder, "env", `PYTHONPATH=${root}/sdk/python`, ...serve)
}

function answersAiSdk() {
  const folder = subfolder("answers-aisdk")
  const filter = (path) => !path.endsWith("node_modules")
  cpSync(example("answers-aisdk"), folder, { recursive: true, filter })
  writeFileSync(join(folder, "package.json"), '{"type":"module"}')
  // A copy of the package finds the application's React, as an installed one does.
  cpSync(join(root, "sdk/js"), join(folder, "node_modules/streamkeeper"), {
    recursive: true,
    filter,
  })
  symlinkSync(join(root, "tests/frameworks/answers/apps/node_modules"), `${scratch}/node_modules`)
  return inFolder(folder, process.execPath, "server.js")
}

function llmChat() {
  const binary = process.env.STREAMKEEPER_LLM_CHAT ?? join(root, "target/debug/llm_chat")
  return ["sh", "-c", 'exec "$0" "127.0.0.1:$PORT" "$1"', binary, subfolder("llm_chat")]
}

function guide(page, file) {
  const folder = subfolder(page)
  const text = readFileSync(join(root, "docs/ai", page), "utf8")
  const start = text.indexOf(`# ${file}\n`)
  writeFileSync(join(folder, file), text.slice(start, text.indexOf("```", start)))
  symlinkSync(example("chat-aisdk/dist"), join(folder, "dist"))
  cpSync(example("chat-fastapi/model.py"), join(folder, "model.py"))
  return python(folder, file)
}

export const EXAMPLES = {
  "chat-aisdk": () => [process.execPath, example("chat-aisdk/server.js")],
  "chat-fastapi": () => python(subfolder("chat-fastapi"), example("chat-fastapi/app.py")),
  "answers-aisdk": answersAiSdk,
  "answers-fastapi": () => python(subfolder("answers-fastapi"), example("answers-fastapi/app.py")),
  llm_chat: llmChat,
}

export const GUIDES = {
  "chats-python.md": () => guide("chats-python.md", "main.py"),
  "chats-openai.md": () => guide("chats-openai.md", "with_openai.py"),
  "chats-langgraph.md": () => guide("chats-langgraph.md", "with_langgraph.py"),
}
