// Random values from the system's generator. The application may have seeded `Math.random`: each draw
// would then change its sequence, and two of its processes would choose the same ids.

/** React Native has no other generator than `Math.random`. */
function randomWords(count: number) {
  const words = new Uint32Array(count)
  return globalThis.crypto?.getRandomValues(words) ?? words.map(() => Math.random() * 2 ** 32)
}

/** At least 0, and below 1. */
export const randomFraction = () => randomWords(1)[0] / 2 ** 32

export const randomDigits = (count: number, radix: number) =>
  Array.from(randomWords(count), (word) => (word % radix).toString(radix)).join("")

/** A text that distinguishes writers, tabs or requests. It is no secret. */
export const uniqueId = () => randomDigits(24, 36)
