/** A map that keeps the `size` entries that were used last, and up to as many older ones. */
export class Recent<V> {
  #young = new Map<string, V>()
  #old = new Map<string, V>()
  constructor(readonly size: number) {}

  get(key: string): V | undefined {
    return this.#young.get(key) ?? (this.#old.has(key) ? this.set(key, this.#old.get(key)!) : undefined)
  }

  set(key: string, value: V): V {
    if (this.#young.size >= this.size) [this.#young, this.#old] = [new Map(), this.#young]
    this.#young.set(key, value)
    return value
  }
}
