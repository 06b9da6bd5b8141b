/** The statuses with which a route or a provider refuses the content or the size of a request. */
export const REFUSALS = [400, 413, 415, 422]
