// The message of all rows: 110 bytes of JSON. One in a hundred is an error. client.py has the same.

/** @param {number} n */
export const message = (n) => ({
  n,
  level: n % 100 === 7 ? "error" : "info",
  text: "compiled a module, with the usual amount of text in its line, and no warning",
})
