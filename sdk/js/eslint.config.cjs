"use strict"

const js = require("@eslint/js")
const globals = require("globals")

module.exports = [
  { ignores: ["*/client.mjs", "streams/writer.mjs"] },
  js.configs.recommended,
  {
    languageOptions: { sourceType: "commonjs" },
    rules: {
      eqeqeq: "error",
      "no-var": "error",
      "prefer-const": "error",
      strict: ["error", "global"],
    },
  },
  { files: ["**/*.mjs"], languageOptions: { sourceType: "module" } },
  {
    ignores: ["answers/", "chats/", "client/", "prompt/", "resumable-stream/", "streams/"].map(
      (folder) => `${folder}**`,
    ),
    languageOptions: { globals: globals.node },
  },
  {
    // This code also runs where there are only web APIs.
    files: [
      "answers/**",
      "chats/**",
      "client/**",
      "prompt/**",
      "resumable-stream/**",
      "streams/**",
    ],
    languageOptions: { globals: globals["shared-node-browser"] },
  },
]
