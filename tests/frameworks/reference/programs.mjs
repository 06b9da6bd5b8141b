// Generates programs that write a stream with the official client. They avoid the differences that
// docs/reference/differences.md lists, except for halves of surrogate pairs.

import * as fc from "fast-check"

const { array, boolean, constant, constantFrom, nat, oneof, record, tuple } = fc

const optional = (values) => fc.option(values, { nil: undefined, freq: 2 })
const textOf = (units, minLength = 0) => fc.string({ unit: constantFrom(...units), minLength })

const SPECIAL = ["😀", "👩‍👩‍👧", "\\", '"', "ud83d", "\n", "\r", " ", "data:", "\0", "\ufeff", "\u2028", "\uffff", "é"]
const wholeText = oneof(fc.string(), fc.string({ unit: "binary" }), textOf(SPECIAL))
const cutText = tuple(wholeText, nat(3), nat(12)).map(([text, from, length]) => text.slice(from, from + length))
const text = oneof(
  { arbitrary: wholeText, weight: 20 },
  { arbitrary: cutText, weight: 20 },
  { arbitrary: cutText.map((part) => part.repeat(8000)), weight: 1 },
)

const anything = fc.anything({
  key: oneof(wholeText, cutText, constantFrom("__proto__", "headers", "offset", "type", "key")),
  values: [text, fc.double(), fc.maxSafeInteger(), boolean(), constantFrom(null, undefined)],
  maxDepth: 4,
  maxKeys: 4,
  withBoxedValues: true,
  withDate: true,
  withMap: true,
  withSparseArray: true,
  withTypedArray: true,
})
const stateMessage = record({
  type: cutText,
  key: oneof(cutText, nat()),
  value: anything,
  headers: oneof(
    record({ operation: constantFrom("insert", "update", "delete", "upsert", 1), txid: optional(cutText) }),
    record({ control: constantFrom("reset", "snapshot-start", null) }),
  ),
})
/** Some typed arrays contain bigints. */
const withoutBigInts = (_, member) => (typeof member === "bigint" ? Number(member) : member)
const json = tuple(oneof(text, anything, stateMessage), constantFrom(0, 2, "\t")).map(
  ([value, indent]) => JSON.stringify(value, withoutBigInts, indent) ?? "null",
)
const nonEmptyText = text.filter((value) => value !== "")

const CONTENTS = [
  { kind: "json", message: json, types: ["application/json"] },
  { kind: "json", message: json, types: ["application/json; charset=utf-8", "application/json;charset=UTF-8"] },
  {
    kind: "text",
    message: nonEmptyText,
    // The client cannot read `text/event-stream` from any server: it takes the content for a live response.
    types: ["text/plain", "text/plain;charset=UTF-8", 'Text/Markdown; charset="utf-8"', "text/csv"],
  },
  {
    kind: "bytes",
    message: oneof(fc.uint8Array({ minLength: 1 }), nonEmptyText, json),
    types: [
      undefined,
      "application/octet-stream",
      "application/x-ndjson",
      "application/vnd.api+json",
      'video/webm; codecs="vp8, opus"',
      "video/webm;codecs=vp8,opus",
    ],
  },
]

const WORDS = [
  "chat",
  "Ünï",
  "会话",
  "می‌روم",
  "❤️",
  "👩‍💻",
  "a b",
  ".json",
  "__ds",
  "100%_",
  ..."@:+~=&,;!$'()*|^[]{}\"<>`",
]
const word = oneof(fc.uuid(), fc.emailAddress({ size: "xsmall" }).map(encodeURIComponent), textOf(WORDS))
/** We refuse these names on purpose: see differences.test.mjs. */
const DOT_SEGMENT = /(^|\/|%2F)\.\.?($|\/|%2F)/
const name = array(oneof(word, word.map(encodeURIComponent)), { minLength: 1, maxLength: 3 })
  .map((all) => all.join("/"))
  .filter((path) => !DOT_SEGMENT.test(path))

// `fetch` accepts only the characters of Latin-1 in a header.
const headerText = oneof(fc.uuid(), textOf(["tab-1", "josé", "Müller", "a b", "cli-", ...'@:/,;"%'], 1))

export const programs = oneof(
  ...CONTENTS.map(({ kind, message, types }) =>
    record({
      kind: constant(kind),
      name,
      contentType: constantFrom(...types),
      // A program may pass the same `headers` to all its HTTP clients.
      repeatsContentType: kind === "json" ? constant(false) : constantFrom(false, false, true),
      params: constantFrom({}, { secret: "a+b/c=", user: "é 😀" }),
      expiry: constantFrom(
        {},
        { ttlSeconds: 3600 },
        { ttlSeconds: 2 ** 31 },
        { expiresAt: "2999-01-01T00:00:00.000Z" },
        { expiresAt: "2999-01-01 00:00:00.123456+05:30" },
      ),
      first: optional(message),
      writes: array(
        record({
          how: constantFrom("append", "concurrent", "sequenced", "streamed", "producer"),
          id: headerText,
          maxBatchBytes: constantFrom(1, 100, 1 << 20),
          messages: array(message, { minLength: 1, maxLength: 4 }),
        }),
        { maxLength: 3 },
      ),
      last: optional(message),
    }),
  ),
)
