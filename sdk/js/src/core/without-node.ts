// Bundlers for browsers take this module in place of `by-node.ts` and `live-route.ts`, which a page
// never runs. The field `browser` of package.json tells them so.

export { byFetch as byNode } from "./by-fetch.ts"

export const liveRouteOf = () => undefined
