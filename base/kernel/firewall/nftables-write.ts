/**
 * Sends changes to nf_tables, the kernel's firewall, through netlink. A change is a list of steps, each one netlink
 * message, which the kernel applies as one transaction.
 *
 * It also adds a "branch" to the table of another program: a chain of weir, with one jump to it from the existing chain
 * `from`. weir needs that, for example, to accept its containers' traffic in a FORWARD chain of iptables-nft that drops
 * by default. Functions throw KernelError.
 */
import { nested, text, u64be } from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { type Branch, type Chain, matchesOf, type NewFirewallRule, targetOf } from './chain.ts';
import * as nft from './expressions.ts';
import { closeSoon } from './late-closing.ts';
import { FAMILY_NUMBER, NETFILTER, type TableName } from './nftables.ts';

const SUBSYSTEM = 10; // NFNL_SUBSYS_NFTABLES
const BATCH = { begin: 16, end: 17 } as const;
const MESSAGE = {
  newTable: 0,
  deleteTable: 2,
  newChain: 3,
  deleteChain: 5,
  newRule: 6,
  deleteRule: 8,
  newSet: 9,
  deleteSet: 11,
  newElements: 12,
  deleteElements: 14,
} as const;
const VERDICTS = { accept: nft.accept, drop: nft.drop, return: nft.back } as const;
const TABLE = 1;
export const CHAIN_NAME = 3;
const RULE = { chain: 2, handle: 3, expressions: 4, position: 6 } as const;

/** The message, its flags and its attributes. */
export type Step = [keyof typeof MESSAGE, number, ...Buffer[]];
export type { TableName };

export function flushChain(chain: string): Step {
  return ['deleteRule', 0, text(RULE.chain, chain)];
}

export function appendRule(chain: string, rule: nft.Rule, ...extra: Buffer[]): Step {
  return ['newRule', FLAG.create | FLAG.append, text(RULE.chain, chain), encodeExpressions(rule), ...extra];
}

function encodeExpressions(rule: nft.Rule): Buffer {
  return nested(RULE.expressions, ...rule.flat());
}

/** Encodes a rule as iptables-nft would, so that `iptables` can still list and change the table. */
function iptablesRule(rule: NewFirewallRule): nft.Rule {
  const { input, output, action } = rule;
  return [
    input === undefined ? [] : nft.input(input),
    output === undefined ? [] : nft.output(output),
    ...matchesOf(rule).map((match) => nft.ofIptables('match', match)),
    nft.count,
    typeof action === 'string' ? VERDICTS[action] : nft.ofIptables('target', targetOf(action)),
  ];
}

/** Replaces the chain `name` and the jumps of `from` to it, or removes them if `branch` is undefined. */
export function writeNftBranch(from: Chain, name: string, branch: Branch | undefined): void {
  const inFrom = text(RULE.chain, from.name);
  // create the chain even if it is to be deleted, so that the following steps cannot fail for its absence
  const steps: Step[] = [['newChain', FLAG.create, text(CHAIN_NAME, name)], flushChain(name)];
  for (const { jump, handle = 0n } of from.rules)
    if (jump === name) steps.push(['deleteRule', 0, inFrom, u64be(RULE.handle, handle)]);
  if (branch === undefined) return commitOnce(from, [...steps, ['deleteChain', 0, text(CHAIN_NAME, name)]]);
  steps.push(...branch.rules.map((rule) => appendRule(name, iptablesRule(rule))));
  const jump = [nft.count, nft.jump(name)];
  const previous = from.rules.filter((rule) => rule.jump !== name)[branch.position - 1];
  if (previous === undefined) steps.push(['newRule', FLAG.create, inFrom, encodeExpressions(jump)]);
  else steps.push(appendRule(from.name, jump, u64be(RULE.position, previous.handle ?? 0n)));
  commitOnce(from, steps);
}

export function removeNftTable(table: TableName): void {
  commitOnce(table, [['deleteTable', 0]]);
}

function commitOnce(table: TableName, steps: readonly Step[]): void {
  const socket = new NetlinkSocket(NETFILTER.protocol);
  try {
    commit(socket, table, steps);
  } finally {
    closeSoon(socket);
  }
}

/** Applies the steps to a table: all of them, or none if one fails. */
export function commit(socket: NetlinkSocket, { family, table }: TableName, steps: readonly Step[]): void {
  const action = `write table ${family} ${table} of nf_tables`;
  const header = [Buffer.of(FAMILY_NUMBER[family], 0, 0, 0), text(TABLE, table)];
  const requests = steps.map(([kind, flags, ...attributes]) => {
    const body = Buffer.concat([...header, ...attributes]);
    return { type: (SUBSYSTEM << 8) | MESSAGE[kind], flags, body, action };
  });
  const frame = { body: Buffer.of(0, 0, 0, SUBSYSTEM), action };
  socket.transact(
    [
      { type: BATCH.begin, ...frame },
      { type: BATCH.end, ...frame },
    ],
    requests,
  );
}
