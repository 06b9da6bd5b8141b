/**
 * Finds the `streamkeeper` binary, and runs it as a server for your tests.
 *
 * @module
 */

export { binaryPath } from "./binary.ts"
export { DurableStreamTestServer } from "./test-server/index.ts"
export type * from "./test-server/types.ts"
