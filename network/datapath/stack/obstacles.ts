/**
 * Explains to the administrator why the host's firewall treats weir's containers differently from what they expect,
 * mostly in `weir status`. It only reads the chains of iptables and nftables, and changes no rule. It finds:
 * - forward chains of nftables that drop by default and so cut containers off (`closedChains`);
 * - rules that name Docker's bridges, such as `-i docker0 -j DROP`, and so do not apply to weir's devices, whose names
 *   start with "weir" (`bridgeRules`, `rulesForBridge`);
 * - published ports that the firewall closes, with the command that opens them (`closedPorts`).
 *
 * Of a rule, `devices` are all devices that it names, and `outputs` those among them that are output devices. `shape`
 * is a fingerprint of its other conditions and its target. `affects` says that it does more than accept, count or jump.
 */
import { ipFamily, SCTP, TCP, UDP } from '../../../base/core/index.ts';
import type { api, Family } from '../../../base/core/index.ts';
import type { Chain, FirewallRule } from '../../../base/kernel/index.ts';
import { ACCEPT_CHAIN } from './accept-rule.ts';
import { DOCKER_TABLE, isForwardChain, isOfFamily, mayBeOfDocker } from './docker-rules.ts';
import type { ConsentPort } from './host-consent.ts';
import { isOwnTable } from './marks.ts';

/** firewalld's chains for the zone and the policy that the package installs. */
const FIREWALLD_CHAINS = ['filter_FWD_weir', 'filter_FWD_policy_weir-forwarding'];
const BRIDGES = ['br-+', 'docker0'];
const PROTOCOLS: Record<number, string> = { [TCP]: 'tcp', [UDP]: 'udp', [SCTP]: 'sctp' };
const IPTABLES_TABLES = ['filter', 'nat', 'mangle', 'raw', 'security'];

/** The shape of a rule that tests only the state of a connection, as `ct state established accept`. */
const ONLY_STATE = /^ct:[^,]*(,(bitwise|cmp|lookup|immediate):[^,]*)*$/;

export interface ClosedChain {
  line: string;
  /** Whether no rule of the chain can accept a container's connection. */
  isOutage: boolean;
}

/** Whether firewalld runs without weir's zone or policy. */
export function lacksFirewalldZone(chains: readonly Chain[]): boolean {
  const names = chains.filter(({ table }) => table === 'firewalld').map(({ name }) => name);
  return names.includes('filter_FORWARD') && !FIREWALLD_CHAINS.every((name) => names.includes(name));
}

function isWeir(device: string): boolean {
  return device.startsWith('weir');
}

function namesWeir({ devices }: FirewallRule): boolean {
  return devices.some(isWeir);
}

function sameTable({ firewall, family, table }: Chain, chains: readonly Chain[]): Chain[] {
  return chains.filter(
    (chain) => chain.firewall === firewall && chain.family === family && chain.table === table,
  );
}

function isOfIptables({ family, table, name, hook }: Chain): boolean {
  return family !== 'inet' && IPTABLES_TABLES.includes(table) && name !== hook;
}

function chainTitle({ family, table, name }: Chain): string {
  return `chain ${name} (${family} ${table})`;
}

/** Returns the rules before one that drops everything. */
function liveRules({ rules }: Chain): FirewallRule[] {
  const end = rules.findIndex(({ dropsAll }) => dropsAll);
  return end < 0 ? rules : rules.slice(0, end);
}

/** Returns the rules of a chain and of those that it leads to, without weir's. */
function rulesFrom(start: Chain, chains: readonly Chain[]): FirewallRule[] {
  const byName = new Map(sameTable(start, chains).map((chain) => [chain.name, chain]));
  const reached = new Set([start]);
  for (const chain of reached)
    for (const { jump = '' } of liveRules(chain))
      if (byName.has(jump) && jump !== ACCEPT_CHAIN) reached.add(byName.get(jump)!);
  return [...reached].flatMap(liveRules);
}

/**
 * Describes the chains of nftables that drop forwarded packets by default, in tables without a rule for packets from
 * weir's devices. With `hasPorts`, they also need one for packets to them.
 */
export function closedChains(
  chains: readonly Chain[],
  families: readonly Family[],
  hasPorts = true,
): ClosedChain[] {
  return chains
    .filter((chain) => chain.hook === 'forward' && dropsRest(chain) && !isForwardChain(chain))
    .filter(({ table }) => !isOwnTable(table) && table !== 'firewalld')
    .filter((chain) => families.some((family) => isOfFamily(chain, family)))
    .flatMap((chain) => {
      const rules = sameTable(chain, chains).flatMap(liveRules);
      const count = (side: 'devices' | 'outputs'): number =>
        rules.flatMap((rule) => rule[side]).filter(isWeir).length;
      // `devices` includes `outputs`, so a higher count means that a rule names a weir device as its input.
      const lacking = [
        ...(count('devices') > count('outputs') ? [] : ['from']),
        ...(count('outputs') > 0 || !hasPorts ? [] : ['to']),
      ];
      if (lacking.length === 0) return [];
      return {
        line: `${chainTitle(chain)} drops by default, and has no rule for packets ${lacking.join(' and ')} weir's containers: it needs two rules (weir help firewalls#nftables)`,
        isOutage: lacking.includes('from') && !rulesFrom(chain, chains).some(mayAcceptContainers),
      };
    });
}

/** Whether a rule that does not name weir's devices may still accept new connections of containers, as by their address. */
function mayAcceptContainers({ devices, outputs, excludesDevice = false, shape }: FirewallRule): boolean {
  return (excludesDevice || devices.length === outputs.length) && !ONLY_STATE.test(shape);
}

/**
 * Whether a chain has a rule for `device` without a counterpart for weir's devices. Rules that only accept are compared
 * by their number, not by their content.
 */
function lacksRule(device: string, chain: Chain, chains: readonly Chain[]): boolean {
  const forBridge = chain.rules.filter(
    (rule) => rule.devices.includes(device) && matters(rule, chain, chains),
  );
  const forWeir = chain.rules.filter(namesWeir);
  const isNeutral = (name: string): boolean => !isWeir(name) && !BRIDGES.includes(name);
  const key = ({ shape, devices, outputs }: FirewallRule): string =>
    [shape, ...devices.filter(isNeutral), outputs.some((name) => !isNeutral(name))].join();
  const known = new Set(forWeir.map(key));
  const unmatched = forBridge.filter(
    (rule) => (rule.affects || rule.jump !== undefined) && !known.has(key(rule)),
  );
  // A user can silence the warning about a rule that is meant only for the bridges, by adding an empty rule for weir's
  // devices: one without conditions or target. Each empty rule excuses one unmatched rule.
  return (
    forBridge.length > forWeir.length || unmatched.length > forWeir.filter(({ shape }) => shape === '').length
  );
}

/** Describes the chains with rules of the host for Docker's bridges that weir's devices lack. */
export function bridgeRules(chains: readonly Chain[], families: readonly Family[]): string[] {
  return chains.flatMap((chain) => {
    // firewalld uses zones instead of rules for devices.
    if (isOwnTable(chain.table) || [DOCKER_TABLE, 'firewalld'].includes(chain.table)) return [];
    if (!families.some((family) => isOfFamily(chain, family))) return [];
    const device = BRIDGES.find((each) => lacksRule(each, chain, chains));
    if (device === undefined) return [];
    const [bridgeName, weirName] = [device, 'weir+'].map((name) =>
      isOfIptables(chain) ? name : `"${name.replace('+', '*')}"`,
    );
    return `${chainTitle(chain)} has rules for ${bridgeName} that miss weir's containers: add each for ${weirName} too (weir help firewalls#rules-for-dockers-bridges)`;
  });
}

/**
 * Returns the chains whose rules for one of Docker's bridges would stop matching if its network moved to weir.
 * `restricts` says whether such a rule does more than to accept.
 */
export function rulesForBridge(chains: readonly Chain[], bridge: string): api.BridgeRules[] {
  const matches = (device: string): boolean =>
    device.endsWith('+') ? device !== '+' && bridge.startsWith(device.slice(0, -1)) : device === bridge;
  // Docker's own rules for a bridge have the form of those for docker0, which the other functions recognize.
  const rename = (device: string): string => {
    if (device === bridge) return 'docker0';
    return matches(device) ? 'br-+' : device.replace(/^(docker0|br-\+)$/, 'other');
  };
  const renamed = chains.map((chain) => ({
    ...chain,
    rules: chain.rules.map((rule) => ({
      ...rule,
      devices: rule.devices.map(rename),
      outputs: rule.outputs.map(rename),
    })),
  }));
  return renamed.flatMap((chain, at) => {
    if (isOwnTable(chain.table) || [DOCKER_TABLE, 'firewalld'].includes(chain.table)) return [];
    const lacking = BRIDGES.filter((each) => lacksRule(each, chain, renamed));
    const indexes = [...chain.rules.keys()].filter((index) => {
      const rule = chain.rules[index]!;
      return rule.devices.some((each) => lacking.includes(each)) && matters(rule, chain, renamed);
    });
    const rules = indexes.map((index) => chains[at]!.rules[index]!);
    if (rules.length === 0) return [];
    const restricts = rules.some(({ affects, jump }) => affects || (jump ?? '') !== '');
    return { bridge, chain: chainTitle(chain), device: rules[0]!.devices.find(matches)!, restricts };
  });
}

/**
 * Whether a rule of the host has an effect that weir's devices would miss. A rule that only accepts has none where
 * nothing is dropped, or where weir has its own accept rule.
 */
function matters(rule: FirewallRule, chain: Chain, chains: readonly Chain[]): boolean {
  if (mayBeOfDocker(rule, chain)) return false;
  if (rule.affects || rule.jump !== undefined) return true;
  if (isForwardChain(chain)) return false;
  const others = chain.hook === undefined ? sameTable(chain, chains) : [chain];
  return others.some(
    ({ drops, rules }) => drops || rules.some(({ affects, jump }) => affects || (jump ?? '') !== ''),
  );
}

/** Describes the published ports that a chain closes by default, unless one of its rules names the port. */
export function closedPorts(chains: readonly Chain[], ports: readonly ConsentPort[]): string[] {
  const closing = chains.filter((chain) =>
    chain.hook === 'input' ? closesInput(chain) : isForwardChain(chain) && dropsRest(chain),
  );
  const lines = closing.flatMap((chain) => {
    const isInput = chain.hook === 'input';
    const rules =
      chain.table === 'firewalld'
        ? sameTable(chain, chains).flatMap((each) => each.rules)
        : rulesFrom(chain, chains);
    if (!isInput && rules.some((rule) => namesWeir(rule) && !rule.affects && rule.ports.length === 0))
      return [];
    const isUfw = rules.some(({ jump = '' }) => /^ufw6?-user-/.test(jump));
    return ports.flatMap(({ frontend: { address, protocol, port, targets }, asksInput, asksForward }) => {
      if (!(isInput ? asksInput : asksForward) || !isOfFamily(chain, ipFamily(address))) return [];
      // INPUT sees the port of the host. FORWARD comes after DNAT, and sees the container's.
      const [portInChain, name] = [isInput ? port : targets[0]!.port, PROTOCOLS[protocol]!];
      const named = rules.flatMap((rule) => ([0, protocol].includes(rule.protocol) ? rule.ports : []));
      if (named.some(({ first, last }) => first <= portInChain && portInChain <= last)) return [];
      const [allow, deny] = commandsFor(chain, isUfw, name, portInChain);
      return `the host's firewall closes the published port ${port}/${name}, as it would on a bridge: run \`${allow}\`, or \`${deny}\` to keep it closed`;
    });
  });
  return [...new Set(lines)];
}

function dropsRest({ drops, rules }: Chain): boolean {
  return drops || rules.some(({ dropsAll }) => dropsAll);
}

function closesInput(chain: Chain): boolean {
  return dropsRest(chain) || (chain.table === 'firewalld' && chain.name === 'filter_INPUT');
}

/** Returns the commands that allow and that deny a port in a chain. */
function commandsFor(chain: Chain, isUfw: boolean, protocol: string, port: number): string[] {
  const { firewall, family, table, name, hook, rules } = chain;
  // The new rule goes after the host's bans, and before a rule that drops the rest.
  const end = rules.findIndex(({ dropsAll }) => dropsAll);
  if (isUfw)
    return ['allow', 'deny'].map((verb) =>
      hook === 'input'
        ? `ufw ${verb} ${port}/${protocol}`
        : `ufw route ${verb} proto ${protocol} to any port ${port}`,
    );
  if (table === 'firewalld')
    return [
      `--add-port ${port}/${protocol}`,
      `--add-rich-rule 'rule port port=${port} protocol=${protocol} reject'`,
    ].map((flag) => `firewall-cmd ${flag}`);
  if (!isOfIptables(chain))
    return ['accept', 'drop'].map(
      (verdict) =>
        `nft ${end < 0 ? 'add' : 'insert'} rule ${family} ${table} ${name}${end < 0 ? '' : ` position ${rules[end]?.handle}`} ${protocol} dport ${port} ${verdict}`,
    );
  const program = `${family}tables${firewall === 'nf_tables' ? '' : '-legacy'}`;
  const place = `${end < 0 ? `-A ${name}` : `-I ${name} ${end + 1}`}${hook === 'input' ? '' : ' -o weir+'}`;
  return ['ACCEPT', 'DROP'].map(
    (target) => `${program} ${place} -p ${protocol} --dport ${port} -j ${target}`,
  );
}
