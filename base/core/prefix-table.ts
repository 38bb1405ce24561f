/** Finds the narrowest CIDR around an address, in a time that does not depend on the number of CIDRs. */
import { addressBits, addressNumber, type Family, ipFamily, parseCidr } from './address.ts';

/** The CIDRs of one length, by the bits of their prefix. */
interface Level<Value> {
  hostBits: bigint;
  values: Map<bigint, Value>;
}

export class PrefixTable<Value> {
  /** The narrowest CIDRs come first. */
  readonly #levels: Record<Family, Level<Value>[]> = { 4: [], 6: [] };

  /** Takes CIDRs or addresses, each with its value. Throws BAD_CIDR. */
  constructor(entries: Iterable<readonly [cidr: string, value: Value]>) {
    for (const [text, value] of entries) {
      const { family, address, length } = parseCidr(text);
      const [levels, hostBits] = [this.#levels[family], BigInt(addressBits(family) - length)];
      let level = levels.find((each) => each.hostBits === hostBits);
      if (level === undefined) levels.push((level = { hostBits, values: new Map() }));
      level.values.set(addressNumber(address) >> hostBits, value);
    }
    for (const levels of Object.values(this.#levels)) levels.sort((a, b) => Number(a.hostBits - b.hostBits));
  }

  /** Returns the value of the narrowest CIDR that contains an address. */
  find(address: string): Value | undefined {
    const levels = this.#levels[ipFamily(address)];
    const number = levels.length === 0 ? 0n : addressNumber(address);
    for (const { hostBits, values } of levels) {
      const value = values.get(number >> hostBits);
      if (value !== undefined) return value;
    }
    return undefined;
  }
}
