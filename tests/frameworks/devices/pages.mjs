// The pages of both examples without a browser, which would take a hundred times as long.
//
// Each page has `view()`, which returns what the user sees, and a function for each of its controls.

import { bundled, compile, installed, source } from "./modules.mjs"
import { LOGIN } from "./tab.mjs"

const ai = installed("ai")
const { useChat } = installed("@ai-sdk/react")
const runtime = installed("react/jsx-runtime")
const { createRoot } = installed("react-dom/client")
// React asks for the current event and the focus.
globalThis.window = { HTMLIFrameElement: class {} }

const makeHook = compile(bundled("sdk/js/dist/answers/react.js"))
const makeTransport = compile(source("sdk/python/streamkeeper/static/answer-transport.js"))

/** The script of a page, which also exports a function that returns its list of messages. */
function scriptOf(path, list) {
  const [, script] = /<script type="module">([^]*)<\/script>/.exec(source(path))
  return `${script}\nconst shownMessages = () => ${list}\nexport { shownMessages as messages }`
}

/** A tab gives up after 40 ms, instead of the default minute. */
const TIMES = { retryTimeout: 0.04, silenceTimeout: 60 }
const CHECK_MS = 4000

/**
 * A module with `answerTransport`, whose login is a header. A page that waits for the end of an answer checks more
 * often.
 */
function withLogin(make, { document, fetch }) {
  let transport
  const soon = (run, ms) => setTimeout(run, ms === CHECK_MS && transport.getState().isRunning ? 150 : ms)
  const module = make({}, { globalThis: { document }, fetch, setTimeout: soon, console: { warn() {} } })
  const headers = async () => ({ authorization: LOGIN })
  return {
    ...module,
    answerTransport: (id, options) => (transport = module.answerTransport(id, { ...options, ...TIMES, headers })),
  }
}

const globalsOf = ({ document, fetch, id }) => ({ document, fetch, location: { pathname: `/${id}` }, alert() {} })

/** The messages among the elements of a page. A `small` marks the message before it as incomplete. */
function messagesOf(elements) {
  return elements.flatMap(({ className: role, textContent: text }, at) =>
    role ? [{ role, text, isMarked: elements[at + 1]?.tag === "small" }] : [],
  )
}

function flatten(node) {
  if (Array.isArray(node)) return node.flatMap(flatten)
  if (!node?.props) return []
  const { children } = node.props
  const textContent = [children]
    .flat()
    .filter((child) => typeof child === "string")
    .join("")
  return [{ ...node.props, tag: node.type, textContent }, ...flatten(children)]
}

/** page.jsx with React and `useChat`. It gains edits and tools, as an application would add them. */
function mountReact(makePage, tab) {
  const input = { value: "" }
  const toolRuns = []
  let elements = []
  let chat

  function onToolCall({ toolCall: { toolName, toolCallId } }) {
    if (toolName !== "locate") return
    toolRuns.push(toolCallId)
    chat.addToolOutput({ tool: toolName, toolCallId, output: "here" })
  }
  const sendAutomaticallyWhen = (state) =>
    ai.lastAssistantMessageIsCompleteWithToolCalls(state) ||
    ai.lastAssistantMessageIsCompleteWithApprovalResponses(state)

  /** Runs a component, and notes its elements in place of rendering them. */
  function Probe({ component, props }) {
    const tree = component(props)
    if (typeof tree?.type !== "string") return tree
    elements = flatten(tree)
    for (const { ref } of elements) if (ref) ref.current = input
    return null
  }
  const jsx = (type, props, key) =>
    typeof type === "function" ? runtime.jsx(Probe, { component: type, props }, key) : runtime.jsx(type, props, key)

  const imports = {
    "@ai-sdk/react": { useChat: (options) => (chat = useChat({ ...options, onToolCall, sendAutomaticallyWhen })) },
    "react/jsx-runtime": { ...runtime, jsx, jsxs: jsx },
  }
  const hook = withLogin(makeHook, tab)
  imports["streamkeeper/answers/react"] = { ...hook, useAnswers: (...given) => (chat = hook.useAnswers(...given)) }
  const mounted = createRoot({ nodeType: 1, tagName: "main", ownerDocument: null, addEventListener() {} })
  mounted.render(jsx(makePage(imports, globalsOf(tab)).default, { id: tab.id }))

  const button = (label) => elements.find(({ textContent }) => textContent === label)
  const textOf = (role) => elements.find((element) => element.role === role)?.textContent
  const edit = (messageId, text) => chat.sendMessage({ messageId, text })
  function messages() {
    let current
    chat.setMessages((shown) => (current = shown))
    return current
  }
  return {
    input,
    toolRuns,
    messages,
    parts: () => chat.messages.at(-1)?.parts ?? [],
    view: () => ({
      isLoaded: elements[0]?.tag === "form",
      isBusy: textOf("status") === "Writing",
      canRetry: Boolean(button("Retry")),
      error: textOf("alert"),
      messages: messagesOf(elements),
    }),
    submit: () =>
      elements[0].onSubmit({ preventDefault() {}, target: { text: input, reset: () => (input.value = "") } }),
    stop: () => button("Stop").onClick(),
    regenerate: () => (button("Regenerate") ?? button("Retry")).onClick(),
    retry: () => button("Retry").onClick(),
    edit,
    setMessages: (list) => chat.setMessages(list),
    approve: (id) => chat.addToolApprovalResponse({ id, approved: true }),
    close: () => mounted.unmount(),
  }
}

/** The script of page.html. Its first button sends or stops. */
function mountPlain(makePage, tab) {
  const input = { value: "", focus() {} }
  let elements = []
  const main = { replaceChildren: (...children) => (elements = children) }
  const button = {}
  const retry = { hidden: true }
  const form = { hidden: true, text: input, send: button, retry, reset: () => (input.value = "") }
  const notice = {}
  tab.document.querySelector = (selector) => ({ main, form, button })[selector] ?? notice
  tab.document.createElement = (tag) => ({ tag })
  const imports = { "/static/answer-transport.js": withLogin(makeTransport, tab) }
  const { messages } = makePage(imports, globalsOf(tab))
  const submit = () => form.onsubmit({ preventDefault() {} })
  return {
    input,
    messages,
    view: () => ({
      isLoaded: !form.hidden,
      isBusy: button.textContent === "Stop",
      canRetry: !retry.hidden,
      error: notice.textContent,
      messages: messagesOf(elements),
    }),
    submit,
    stop: submit,
    retry: () => retry.onclick(),
    close() {},
  }
}

function pageOf(mount, text) {
  const makePage = compile(text)
  return (tab) => mount(makePage, tab)
}

export const reactPage = pageOf(mountReact, source("examples/answers-aisdk/page.jsx"))
export const wholeChatPage = pageOf(
  mountReact,
  source("examples/answers-aisdk/page.jsx").replace(", { onlyChanges: true }", ""),
)
export const plainPage = pageOf(mountPlain, scriptOf("examples/answers-fastapi/page.html", "chat.messages"))
