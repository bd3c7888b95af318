import type { Bytes } from "./bytes";

/** What the keys of a prefix take: their names and their values. */
export interface Usage {
  prefix: Bytes;
  keys: number;
  bytes: number;
}

/** Sums keys, which come in order, by the next level of their prefix. Only the largest sums are kept. */
export class Tally {
  readonly total: Usage;
  /** How many prefixes there are, kept or not. */
  prefixes = 0;
  readonly #separator: Bytes;
  readonly #keptMax: number;
  #kept: Usage[] = [];

  constructor(prefix: Bytes, separator: Bytes, keptMax: number) {
    this.total = { prefix, keys: 0, bytes: 0 };
    this.#separator = separator;
    this.#keptMax = keptMax;
  }

  add(key: Bytes, valueBytes: number): void {
    // A level has a name, so `/registry/` is one.
    const at = key.indexOf(this.#separator, this.total.prefix.length + 1);
    const prefix = key.slice(0, at + this.#separator.length) as Bytes;
    if (at >= 0 && this.#kept.at(-1)?.prefix !== prefix) {
      if (this.#kept.length >= 2 * this.#keptMax) this.#kept = this.largest();
      this.#kept.push({ prefix, keys: 0, bytes: 0 });
      this.prefixes += 1;
    }
    for (const usage of at < 0 ? [this.total] : [this.total, ...this.#kept.slice(-1)]) {
      usage.keys += 1;
      usage.bytes += key.length + valueBytes;
    }
  }

  largest(): Usage[] {
    return this.#kept.toSorted((one, other) => other.bytes - one.bytes).slice(0, this.#keptMax);
  }
}
