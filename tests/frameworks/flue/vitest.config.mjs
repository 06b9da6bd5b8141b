// The first test also imports the runtime, which can take more than the default of 5 s on busy cores.
export default { test: { testTimeout: 60_000, hookTimeout: 60_000 } }
