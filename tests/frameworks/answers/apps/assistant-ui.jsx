// A page with assistant-ui's runtime, in place of the example's page.jsx. Its login is a header.

import { useChat } from "@ai-sdk/react"
import {
  ActionBarPrimitive,
  AssistantRuntimeProvider,
  ComposerPrimitive,
  MessagePrimitive,
  ThreadPrimitive,
} from "@assistant-ui/react"
import { useAISDKRuntime } from "@assistant-ui/react-ai-sdk"
import { StrictMode, useMemo } from "react"
import { answerTransport, useAnswers } from "streamkeeper/answers/react"

const headers = async () => ({ Authorization: `Bearer ${localStorage.token ?? "ada"}` })

function Message({ role, children }) {
  return (
    <MessagePrimitive.Root>
      <div className={role}>
        <MessagePrimitive.Parts components={{ Text: ({ text }) => text }} />
      </div>
      <ActionBarPrimitive.Root>{children}</ActionBarPrimitive.Root>
    </MessagePrimitive.Root>
  )
}

const components = {
  UserMessage: () => (
    <Message role="user">
      <ActionBarPrimitive.Edit>Edit</ActionBarPrimitive.Edit>
    </Message>
  ),
  AssistantMessage: () => (
    <Message role="assistant">
      <ActionBarPrimitive.Reload>Regenerate</ActionBarPrimitive.Reload>
    </Message>
  ),
  EditComposer: () => (
    <ComposerPrimitive.Root>
      <ComposerPrimitive.Input aria-label="Edited message" />
    </ComposerPrimitive.Root>
  ),
}

function Chat({ id }) {
  const transport = useMemo(() => answerTransport(id, { headers }), [id])
  const chat = useAnswers(transport, useChat({ id, transport }))
  return (
    <AssistantRuntimeProvider runtime={useAISDKRuntime(chat)}>
      <ThreadPrimitive.Messages components={components} />
      <p role="alert">{chat.error?.message}</p>
      <ComposerPrimitive.Root>
        <ComposerPrimitive.Input aria-label="Your message" disabled={!chat.isLoaded} />
        <ThreadPrimitive.If running>
          <ComposerPrimitive.Cancel>Stop</ComposerPrimitive.Cancel>
        </ThreadPrimitive.If>
      </ComposerPrimitive.Root>
    </AssistantRuntimeProvider>
  )
}

export default function Page({ id }) {
  return (
    <StrictMode>
      <Chat id={id} />
    </StrictMode>
  )
}
