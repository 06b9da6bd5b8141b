import Page from "../../page.jsx"

export default async function ChatPage({ params }) {
  const { id } = await params
  return <Page key={id} id={id} />
}
