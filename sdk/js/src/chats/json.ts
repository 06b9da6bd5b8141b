// Functions on JSON values.

export type Members = Record<string, unknown>

export const isObject = (value: unknown): value is Members =>
  typeof value === "object" && value !== null && !Array.isArray(value)

/** A deep copy of parsed JSON. It shares the strings, so their length costs nothing. */
export function copyOf<Value>(value: Value): Value
export function copyOf(value: unknown) {
  if (Array.isArray(value)) return value.map(copyOf)
  if (!isObject(value)) return value
  // The spread defines each member, so that assigning to `__proto__` cannot set the prototype.
  const copy = { ...value }
  for (const name of Object.keys(copy)) copy[name] = copyOf(copy[name])
  return copy
}

/** Equality that ignores the order of members. */
export function isEqual(a: unknown, b: unknown): boolean {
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
export const pick = <Value extends object, Name extends keyof Value>(
  object: Value,
  ...names: Name[]
) =>
  Object.fromEntries(
    names.map((name) => [name, object[name] ?? null]).filter(([, value]) => value !== null),
  ) as Partial<Pick<Value, Name>>

/** Unlike `Omit`, it keeps the named members of a type that has an index signature. */
type Without<Value, Name> = { [Key in keyof Value as Exclude<Key, Name>]: Value[Key] }

/** A copy without the named members. */
export const omit = <Value extends object, Name extends string>(object: Value, ...names: Name[]) =>
  Object.fromEntries(
    Object.entries(object).filter(([name]) => !names.includes(name as Name)),
  ) as Without<Value, Name>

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
