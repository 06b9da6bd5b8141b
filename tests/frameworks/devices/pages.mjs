// The pages of both examples without a browser, which would take a hundred times as long.
//
// Each page has `view()`, which returns what the user sees, and a function for each of its controls.

import { compile, installed, source } from "./modules.mjs"

const ai = installed("ai")
const { useChat } = installed("@ai-sdk/react")
const runtime = installed("react/jsx-runtime")
const { createRoot } = installed("react-dom/client")
// React asks for the current event and the focus.
globalThis.window = { HTMLIFrameElement: class {} }

const makeClient = compile(source("sdk/js/answers/client.mjs"))
const makeReactPage = compile(source("examples/answers-aisdk/page.jsx"))
const makePlainPage = compile(/<script type="module">([^]*)<\/script>/.exec(source("examples/answers-fastapi/page.html"))[1])

/** The package in a tab. It gives up sooner than after its minute. */
function clientOf({ document, fetch }) {
  const client = makeClient({}, { globalThis: { document }, fetch, console: { warn() {} } })
  return { ...client, resumableFetch: (url) => client.resumableFetch(url, { retryTimeout: 0.04, silenceTimeout: 60 }) }
}

const globalsOf = ({ document, fetch, id }) => ({ document, fetch, location: { pathname: `/${id}` }, alert() {} })

/** The messages among the elements of a page. A `small` marks the message before it as incomplete. */
function messagesOf(elements) {
  return elements.flatMap(({ className: role, textContent: text }, at) =>
    role ? [{ role, text, isMarked: elements[at + 1]?.tag === "small" }] : [])
}

function flatten(node) {
  if (Array.isArray(node)) return node.flatMap(flatten)
  if (!node?.props) return []
  const { children } = node.props
  const textContent = [children].flat().filter((child) => typeof child === "string").join("")
  return [{ ...node.props, tag: node.type, textContent }, ...flatten(children)]
}

/** page.jsx with React and `useChat`. It gains edits and tools, as an application would add them. */
export function reactPage(tab) {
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
    ai.lastAssistantMessageIsCompleteWithToolCalls(state) || ai.lastAssistantMessageIsCompleteWithApprovalResponses(state)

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
    "streamkeeper/answers/client": clientOf(tab),
  }
  const mounted = createRoot({ nodeType: 1, tagName: "main", ownerDocument: null, addEventListener() {} })
  mounted.render(jsx(makeReactPage(imports, globalsOf(tab)).default, { id: tab.id }))

  const button = (label) => elements.find(({ textContent }) => textContent === label)
  const textOf = (role) => elements.find((element) => element.role === role)?.textContent
  return {
    input,
    toolRuns,
    parts: () => chat.messages.at(-1)?.parts ?? [],
    messages: () => chat.messages,
    view: () => ({ isLoaded: Boolean(chat), isBusy: textOf("status") === "Writing", error: textOf("alert"), messages: messagesOf(elements) }),
    submit: () => elements[0].onSubmit({ preventDefault() {}, target: { text: input, reset: () => (input.value = "") } }),
    stop: () => button("Stop").onClick(),
    regenerate: () => button("Regenerate").onClick(),
    edit: (messageId, text) => chat.stop().then(() => chat.sendMessage({ messageId, text })),
    approve: (id) => chat.addToolApprovalResponse({ id, approved: true }),
    close: () => mounted.unmount(),
  }
}

/** The script of page.html. Its one button sends or stops. */
export function plainPage(tab) {
  const input = { value: "", focus() {} }
  let elements = []
  const main = { replaceChildren: (...children) => (elements = children) }
  const form = { hidden: true, text: input, reset: () => (input.value = "") }
  const button = {}
  const notice = {}
  tab.document.querySelector = (selector) => ({ main, form, button })[selector] ?? notice
  tab.document.createElement = (tag) => ({ tag })
  makePlainPage({ "/static/streamkeeper.js": clientOf(tab) }, globalsOf(tab))
  const submit = () => form.onsubmit({ preventDefault() {} })
  return {
    input,
    view: () => ({ isLoaded: !form.hidden, isBusy: button.textContent === "Stop", error: notice.textContent, messages: messagesOf(elements) }),
    submit,
    stop: submit,
    close() {},
  }
}
