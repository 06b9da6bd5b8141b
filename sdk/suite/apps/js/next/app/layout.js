import { createElement } from "react"

/** @param {import("react").PropsWithChildren} props */
export default function Layout({ children }) {
  return createElement("html", null, createElement("body", null, children))
}
