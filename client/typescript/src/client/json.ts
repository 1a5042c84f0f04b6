function withoutBigInts(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutBigInts)
  return typeof value === 'bigint' ? `${value}` : value
}

const TO_JSON = {
  value(this: object): object {
    return Object.fromEntries(Object.entries(this).map(([key, v]) => [key, withoutBigInts(v)]))
  },
}

/** Makes `JSON.stringify` accept a result, and write each bigint in its fields as a decimal string. */
export const withJSON = <T extends object>(result: T): T => Object.defineProperty(result, 'toJSON', TO_JSON)
