/**
 * Finds out which devices, protocol and ports a firewall rule matches, from the binary form in which the kernel returns
 * it. weir reads the rules of other programs, such as Docker and ufw, to learn what they do to its containers' traffic.
 * The input is a rule of nf_tables, or a match of iptables.
 *
 * A rule of nf_tables is a list of expressions. A condition is a load of a field into a register, followed by a test of
 * that register: `tcp dport 22` ends with a `payload` load and a `cmp`. So each function here looks for a load, and reads
 * the test after it. The constants are attribute numbers and values from linux/netfilter/nf_tables.h.
 */
import { readNested, readText } from '../netlink/attribute.ts';
import type { Attributes } from '../netlink/attribute.ts';
import type { PortRange } from './expressions.ts';

export interface Expression {
  name: string;
  data: Attributes;
}

/** Values from `first` to `last` of a field, in the packet's byte order. */
type Span = readonly [first: Buffer, last: Buffer];
/** Returns the elements of a set in the rule's table. */
export type ReadSet = (name: string) => { key: Buffer; isEnd: boolean }[];

const VALUE = 1;
const CMP = { operator: 2, data: 3 } as const;
const AT_LEAST = 5;
const RANGE = { from: 3, to: 4 } as const;
/** The operator "not equal" of a comparison, and the flag that inverts a lookup. */
const NEGATED = 1;
const LOOKUP_FLAGS = 5;
const LOOKUP_SET = 1;
const MATCH = { name: 1, data: 3 } as const;
const META_KEY = 2;
export const SIDE = { input: 6, output: 7 } as const;
const DEVICE_NAMES: readonly number[] = Object.values(SIDE);
/**
 * The register, header, offset and size with which a rule loads the destination port. A load into another register is
 * for a part of a concatenated key.
 */
const PORT_LOAD = [1, 2, 2, 2];
const META_PROTOCOL = 16;
/** The register, header, offset and size with which a rule loads the protocol from the IPv4 header. */
const PROTOCOL_LOAD = [1, 1, 9, 1];
const ALL_PORTS = { first: 0, last: 0xffff };

export function expressionNumber({ data }: Expression, type: number): number | undefined {
  return data.get(type)?.readUInt32BE();
}

export function expressionValue(expression: Expression | undefined, type: number): Buffer | undefined {
  return expression && readNested(expression.data, type).get(VALUE);
}

/**
 * Returns the values with which a rule compares a field. The first argument has the expressions that follow the load of
 * that field.
 */
export function testedSpans([test, next]: readonly Expression[], readSet: ReadSet): Span[] {
  const span = (first?: Buffer, last = first): Span[] => (first && last ? [[first, last]] : []);
  if (test === undefined) return [];
  switch (test.name) {
    case 'cmp': {
      const isRange = expressionNumber(test, CMP.operator) === AT_LEAST && next?.name === 'cmp';
      return span(expressionValue(test, CMP.data), isRange ? expressionValue(next, CMP.data) : undefined);
    }
    case 'range':
      return span(expressionValue(test, RANGE.from), expressionValue(test, RANGE.to));
    case 'lookup':
      return readSet(readText(test.data, LOOKUP_SET) ?? '')
        .toSorted((a, b) => a.key.compare(b.key) || Number(b.isEnd) - Number(a.isEnd))
        .flatMap(({ key, isEnd }, at, all) => {
          const end = all[at + 1];
          return isEnd ? [] : span(key, end?.isEnd ? previousValue(end.key) : key);
        });
    default:
      return [];
  }
}

/** Returns the value before `key`. The end element of an interval in a set is the first value after the interval. */
function previousValue(key: Buffer): Buffer {
  const last = Buffer.from(key);
  const at = last.findLastIndex((byte) => byte > 0);
  return last.fill(last[at]! - 1, at, at + 1).fill(0xff, at + 1);
}

export function loadsDevice(load: Expression | undefined, sides = DEVICE_NAMES): boolean {
  return load?.name === 'meta' && sides.includes(expressionNumber(load, META_KEY) ?? 0);
}

/**
 * Computes `FirewallRule.shape`, a fingerprint of a rule without its devices, counters and comments. An anonymous set is
 * represented by its elements.
 */
export function ruleShape(expressions: readonly Expression[], readSet: ReadSet): string {
  const parts = expressions.flatMap((expression, at) => {
    const { name, data } = expression;
    const isComment = name === 'match' && readText(data, MATCH.name) === 'comment';
    if (name === 'counter' || isComment || loadsDevice(expression) || loadsDevice(expressions[at - 1]))
      return [];
    const isAnonymous = name === 'lookup' && readText(data, LOOKUP_SET)?.startsWith('__');
    const values = isAnonymous ? testedSpans([expression], readSet).flat() : [...data.values()];
    return `${name}:${Buffer.concat(values).toString('base64')}`;
  });
  return parts.join();
}

/** Returns the device names with which a rule compares the input or output device. A prefix ends with "+". */
export function matchedDevices(
  expressions: readonly Expression[],
  readSet: ReadSet,
  sides = DEVICE_NAMES,
): string[] {
  return expressions.flatMap((load, at) => {
    if (!loadsDevice(load, sides)) return [];
    // a prefix has no terminating zero, or is an interval
    return testedSpans(expressions.slice(at + 1), readSet).map(([first, last]) =>
      `${first.toString()}+`.replace(/\0.*$/s, first.equals(last) ? '' : '+'),
    );
  });
}

/** Whether a rule has a negated condition on a device, as in `iifname != eth0`. */
export function excludesDevice(expressions: readonly Expression[]): boolean {
  return expressions.some((test, at) => loadsDevice(expressions[at - 1]) && isNegated(test));
}

/** Whether a `cmp`, `range` or `lookup` matches the values that it does not list. */
export function isNegated(test: Expression): boolean {
  return expressionNumber(test, test.name === 'lookup' ? LOOKUP_FLAGS : CMP.operator) === NEGATED;
}

function loads(expression: Expression, field: readonly number[]): boolean {
  return (
    expression.name === 'payload' &&
    field.every((value, at) => expressionNumber(expression, at + 1) === value)
  );
}

/** Returns the protocol number that a rule matches, or 0 unless it compares the protocol with one value. */
export function namedProtocol(expressions: readonly Expression[]): number {
  const at = expressions.findIndex((load) =>
    load.name === 'meta' ? expressionNumber(load, META_KEY) === META_PROTOCOL : loads(load, PROTOCOL_LOAD),
  );
  const test = at < 0 ? undefined : expressions[at + 1];
  const isEqual = test?.name === 'cmp' && expressionNumber(test, CMP.operator) === 0;
  return (isEqual ? expressionValue(test, CMP.data)?.[0] : undefined) ?? 0;
}

export function matchedPorts(expressions: readonly Expression[], readSet: ReadSet): PortRange[] {
  return expressions.flatMap((load, at) => {
    if (load.name === 'match')
      return portsOfMatch(readText(load.data, MATCH.name) ?? '', load.data.get(MATCH.data));
    if (!loads(load, PORT_LOAD)) return [];
    return testedSpans(expressions.slice(at + 1), readSet).map(([first, last]) => ({
      first: first.readUInt16BE(),
      last: last.readUInt16BE(),
    }));
  });
}

/** Reads struct xt_tcp, xt_udp or xt_multiport_v1. */
export function portsOfMatch(name: string, data: Buffer | undefined): PortRange[] {
  const port = (index: number): number => data?.readUInt16LE(2 * index) ?? 0;
  if (name === 'tcp' || name === 'udp') {
    const range = { first: port(2), last: port(3) };
    return range.first === ALL_PORTS.first && range.last === ALL_PORTS.last ? [] : [range];
  }
  if (name !== 'multiport' || data === undefined || data[0] === 0) return []; // 0: source ports
  const beginsRange = (index: number): boolean => data[32 + index] === 1;
  return Array.from({ length: data[1] ?? 0 }, (_, index) => ({
    first: port(1 + index),
    last: port(1 + index + Number(beginsRange(index))),
  }));
}
