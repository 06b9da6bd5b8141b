// The kit of all tests in JavaScript. It needs no installed package. Times are in milliseconds.

export * from "./lines.mjs"
export * from "./ports.mjs"
export * from "./programs.mjs"
export * from "./proxy.mjs"
export * from "./random.mjs"
export * from "./tap.mjs"
export * from "./tls-faults.mjs"
export * from "./waiting.mjs"
