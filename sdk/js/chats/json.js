// @ts-check
// Functions on JSON values.
"use strict"

/** @typedef {Record<string, any>} Members */

/**
 * @param {unknown} value
 * @returns {value is Members}
 */
const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value)

/**
 * A deep copy of parsed JSON. It shares the strings, so their length costs nothing.
 * @param {any} value
 * @returns {any}
 */
function copyOf(value) {
  if (Array.isArray(value)) return value.map(copyOf)
  if (!isObject(value)) return value
  // The spread defines each member, so that assigning to `__proto__` cannot set the prototype.
  const copy = { ...value }
  for (const name of Object.keys(copy)) copy[name] = copyOf(copy[name])
  return copy
}

/**
 * Equality that ignores the order of members.
 * @param {any} a
 * @param {any} b
 * @returns {boolean}
 */
function isEqual(a, b) {
  if (a === b) return true
  if (!(isObject(a) && isObject(b)) && !(Array.isArray(a) && Array.isArray(b))) return false
  const members = Object.entries(a)
  return (
    members.length === Object.keys(b).length &&
    members.every(([key, value]) => Object.hasOwn(b, key) && isEqual(value, Reflect.get(b, key)))
  )
}

/**
 * Whether a value has more levels of arrays and objects than these.
 * @param {unknown} value
 * @param {number} levels
 * @returns {boolean}
 */
function isDeeper(value, levels) {
  if (typeof value !== "object" || value === null) return false
  return levels === 0 || Object.values(value).some((member) => isDeeper(member, levels - 1))
}

/**
 * The named members that are not null.
 * @param {Members} object
 * @param {string[]} names
 * @returns {Members}
 */
const pick = (object, ...names) =>
  Object.fromEntries(
    names.map((name) => [name, object[name] ?? null]).filter(([, value]) => value !== null),
  )

/**
 * A copy without the named members.
 * @param {Members} object
 * @param {string[]} names
 * @returns {Members}
 */
const omit = (object, ...names) =>
  Object.fromEntries(Object.entries(object).filter(([name]) => !names.includes(name)))

/**
 * Merges objects at each level. Other values are replaced.
 * @param {unknown} base
 * @param {unknown} change
 * @returns {unknown}
 */
function merge(base, change) {
  if (!isObject(base) || !isObject(change)) return change
  return {
    ...base,
    ...Object.fromEntries(
      Object.entries(change).map(([name, value]) => [name, merge(base[name], value)]),
    ),
  }
}

module.exports = { copyOf, isDeeper, isEqual, isObject, merge, omit, pick }
