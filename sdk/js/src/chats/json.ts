// Functions on JSON values.

export type Members = Record<string, any>

export const isObject = (value: unknown): value is Members =>
  typeof value === "object" && value !== null && !Array.isArray(value)

/** A deep copy of parsed JSON. It shares the strings, so their length costs nothing. */
export function copyOf(value: any): any {
  if (Array.isArray(value)) return value.map(copyOf)
  if (!isObject(value)) return value
  // The spread defines each member, so that assigning to `__proto__` cannot set the prototype.
  const copy = { ...value }
  for (const name of Object.keys(copy)) copy[name] = copyOf(copy[name])
  return copy
}

/** Equality that ignores the order of members. */
export function isEqual(a: any, b: any): boolean {
  if (a === b) return true
  if (!(isObject(a) && isObject(b)) && !(Array.isArray(a) && Array.isArray(b))) return false
  const members = Object.entries(a)
  return (
    members.length === Object.keys(b).length &&
    members.every(([key, value]) => Object.hasOwn(b, key) && isEqual(value, Reflect.get(b, key)))
  )
}

/** Whether a value has more levels of arrays and objects than these. */
export function isDeeper(value: unknown, levels: number): boolean {
  if (typeof value !== "object" || value === null) return false
  return levels === 0 || Object.values(value).some((member) => isDeeper(member, levels - 1))
}

/** The named members that are not null. */
export const pick = (object: Members, ...names: string[]): Members =>
  Object.fromEntries(
    names.map((name) => [name, object[name] ?? null]).filter(([, value]) => value !== null),
  )

/** A copy without the named members. */
export const omit = (object: Members, ...names: string[]): Members =>
  Object.fromEntries(Object.entries(object).filter(([name]) => !names.includes(name)))

/** Merges objects at each level. Other values are replaced. */
export function merge(base: unknown, change: unknown): unknown {
  if (!isObject(base) || !isObject(change)) return change
  return {
    ...base,
    ...Object.fromEntries(
      Object.entries(change).map(([name, value]) => [name, merge(base[name], value)]),
    ),
  }
}
