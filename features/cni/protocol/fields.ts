/**
 * Reads the JSON that container runtimes pass to weir's network plugin. Much of it comes from a configuration file that
 * the user has written, so an error names the wrong field, as in `runtimeConfig.ips[0]`. Keys match in any letter case,
 * as in Go's JSON parser, because runtimes rely on that.
 */
import { isObject, tryAddress, UserError } from '../../../base/core/index.ts';

const LAST_PORT = 0xffff;

/** A JSON value with its path, for messages. A missing value and null are empty. Its methods throw UserError CNI_CONFIG. */
export class Field {
  readonly value: unknown;
  readonly path: string;

  constructor(value: unknown, path = '') {
    this.value = value ?? undefined;
    this.path = path;
  }

  /**
   * Throws UserError CNI_NOT_JSON.
   * @error CNI_NOT_JSON The configuration that a container runtime has passed to the CNI plugin is not a JSON object.
   * Check the network's file in `/etc/cni/net.d`.
   */
  static parse(input: string): Field {
    try {
      const value: unknown = JSON.parse(input.replace(/^\uFEFF/, ''));
      if (isObject(value)) return new Field(value);
      throw new Error('it is no object');
    } catch (cause) {
      throw new UserError('CNI_NOT_JSON', 'cannot read the input as JSON', { cause });
    }
  }

  get(key: string): Field {
    const entries = this.entries();
    const found =
      entries.find(([name]) => name === key) ??
      entries.find(([name]) => name.toLowerCase() === key.toLowerCase());
    return found?.[1] ?? new Field(undefined, this.#childPath(key));
  }

  entries(): [string, Field][] {
    const { value = {} } = this;
    if (!isObject(value)) throw this.invalid('an object');
    return Object.entries(value).map(([key, item]) => [key, new Field(item, this.#childPath(key))]);
  }

  list(): Field[] {
    const { value = [] } = this;
    if (!Array.isArray(value)) throw this.invalid('a list');
    return value.map((item, index) => new Field(item, `${this.path}[${index}]`));
  }

  text(): string {
    const { value = '' } = this;
    if (typeof value !== 'string') throw this.invalid('a string');
    return value;
  }

  texts(): string[] {
    return this.list().map((item) => item.text());
  }

  /** Returns an address without its prefix length. */
  address(): string {
    const address = tryAddress(this.text().replace(/\/\d+$/, ''));
    if (address === undefined) throw this.invalid('an IP address');
    return address;
  }

  port(least = 1): number {
    const { value = 0 } = this;
    if (typeof value === 'number' && Number.isInteger(value) && value >= least && value <= LAST_PORT)
      return value;
    throw this.invalid(`a port from ${least} to ${LAST_PORT}`);
  }

  /**
   * @error CNI_CONFIG A field is missing or invalid in the JSON that a CNI runtime or Podman has passed to weir's
   * plugin. The message names the field. For CNI, check the network's file in `/etc/cni/net.d`.
   */
  invalid(right: string): UserError {
    const given = this.value === undefined ? 'is missing' : `is ${JSON.stringify(this.value).slice(0, 80)}`;
    return new UserError('CNI_CONFIG', `${this.path} ${given}`, { hint: `write ${right}` });
  }

  #childPath(key: string): string {
    return this.path === '' ? key : `${this.path}.${key}`;
  }
}
