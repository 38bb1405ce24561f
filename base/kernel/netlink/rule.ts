/**
 * Encodes and decodes routing rules for rtnetlink (struct fib_rule_hdr and FRA_*). netlink.ts sends these messages to
 * the kernel, to do what `ip rule` does.
 */
import type { Family } from '../../core/index.ts';
import { AF, familyFrom, splitPrefix } from './interface-address.ts';
import {
  address,
  decodeAttributes,
  ifDefined,
  readAddress,
  readText,
  readU32,
  text,
  u32,
  u8,
  withoutUndefined,
} from './attribute.ts';

export const RTM_RULE = { create: 32, delete: 33, get: 34 } as const;

const FRA = {
  to: 1,
  from: 2,
  input: 3,
  priority: 6,
  mark: 10,
  table: 15,
  mask: 16,
  output: 17,
  protocol: 21,
} as const;
const TO_TABLE = 1;
/** The actions blackhole, unreachable and prohibit. */
const REFUSALS = [6, 7, 8];

/** A rule that selects a routing table for matching packets. The rule with the lowest priority value comes first. */
export interface Rule {
  family: Family;
  priority: number;
  /** 0 for a rule that refuses the packets. */
  table: number;
  /** CIDR of the source. */
  from?: string;
  /** CIDR of the destination. */
  to?: string;
  mark?: number;
  mask?: number;
  /** Name of the input interface. */
  input?: string;
  /** Name of the output interface. */
  output?: string;
}

/** A new rule. `family` defaults to the one of `from` or `to`, else 4. */
export type NewRule = Omit<Rule, 'family'> & {
  family?: Family;
  /** Origin of the rule (RTPROT_*), with the same values as for a route. */
  protocol?: number;
};

export function encodeRule(rule: NewRule): Buffer {
  const from = ifDefined(rule.from, (value) => address(FRA.from, splitPrefix(value).address));
  const to = ifDefined(rule.to, (value) => address(FRA.to, splitPrefix(value).address));
  return Buffer.concat([
    header(rule),
    u32(FRA.priority, rule.priority),
    u32(FRA.table, rule.table),
    to,
    from,
    ifDefined(rule.protocol, (value) => u8(FRA.protocol, value)),
    ifDefined(rule.mark, (value) => u32(FRA.mark, value)),
    ifDefined(rule.mask, (value) => u32(FRA.mask, value)),
    ifDefined(rule.input, (value) => text(FRA.input, value)),
    ifDefined(rule.output, (value) => text(FRA.output, value)),
  ]);
}

function header({ family, from, to }: NewRule): Buffer {
  const source = from === undefined ? undefined : splitPrefix(from);
  const destination = to === undefined ? undefined : splitPrefix(to);
  const af = AF[family ?? source?.family ?? destination?.family ?? 4];
  // family, to length, from length, tos, table, two reserved, action, flags
  return Buffer.from([af, destination?.length ?? 0, source?.length ?? 0, 0, 0, 0, 0, TO_TABLE, 0, 0, 0, 0]);
}

export function encodeRuleFilter(family: Family): Buffer {
  const head = Buffer.alloc(12);
  head[0] = AF[family];
  return head;
}

function prefix(base: string | undefined, length: number): string | undefined {
  return base === undefined ? undefined : `${base}/${length}`;
}

/** Returns undefined for other families and rules that neither select a table nor refuse. */
export function decodeRule(payload: Buffer): Rule | undefined {
  if (payload.length < 12 || ![TO_TABLE, ...REFUSALS].includes(payload[7]!)) return undefined;
  const [af = 0, toLength = 0, fromLength = 0, , table = 0] = payload;
  const family = familyFrom(af);
  if (family === undefined) return undefined;
  const found = decodeAttributes(payload.subarray(12));
  const optional = withoutUndefined({
    from: prefix(readAddress(found, FRA.from), fromLength),
    to: prefix(readAddress(found, FRA.to), toLength),
    mark: readU32(found, FRA.mark),
    mask: readU32(found, FRA.mask),
    input: readText(found, FRA.input),
    output: readText(found, FRA.output),
  });
  const priority = readU32(found, FRA.priority) ?? 0;
  return { family, priority, table: readU32(found, FRA.table) ?? table, ...optional };
}
