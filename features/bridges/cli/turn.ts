/** Shows what turning the rules on Docker's bridges on or off would change, asks, and does it. */
import {
  type Client,
  CommandError,
  Dialog,
  type Io,
  printable,
  table,
  usage,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

const GATE_TEXT =
  'While the agent is stopped, new containers on bridges wait for it. To undo: weir bridges off\n';

function effects({ containers, domainLists }: api.BridgesPreview): string[][][] {
  const rows = containers.flatMap(({ name, rules, refusal }) => {
    const lines = refusal === undefined ? rules : [`cut off: ${refusal}`];
    return lines.length > 0 ? [[[`  ${name}`], lines]] : [];
  });
  const blocksDomains = containers.length > 0 && domainLists.length > 0;
  return [
    ...rows,
    ...(blocksDomains ? [[['  (all)'], [`blocked domains of ${domainLists.join(', ')}`]]] : []),
  ];
}

function resetText({ containers }: api.BridgesPreview): string {
  const names = containers.flatMap(({ name, mayReset }) => (mayReset === true ? printable(name) : []));
  if (names.length === 0) return '';
  return `Open connections under rules on domains or requests are reset, so their clients must connect again: ${names.join(', ')}\n`;
}

function planText(host: api.BridgesPreview, isOn: boolean): string {
  const rows = effects(host);
  const start = `Turn ${isOn ? 'on' : 'off'} the rules on Docker's bridges of ${printable(host.node)}. Nothing restarts`;
  if (rows.length > 0)
    return `${start}. This ${isOn ? 'begins to apply' : 'ends'}:\n${table(undefined, rows)}${isOn ? resetText(host) : ''}`;
  return host.obstacle === undefined
    ? `${start}, and no running container there has a rule.\n`
    : `${start}.\n`;
}

async function confirm(io: Io): Promise<void> {
  using dialog = Dialog.open(io);
  if (dialog === undefined)
    throw usage('weir cannot ask without a terminal, and has changed nothing', 'pass --yes');
  if (!(await dialog.confirm())) throw new CommandError('nothing was changed');
}

/** Turns the rules of this host on or off. */
export async function turn(io: Io, client: Client, isOn: boolean, isAgreed: boolean): Promise<api.Bridges> {
  const host = (await client.call('previewBridges', { query: {} }))[0]!;
  if (isOn !== (host.state === 'on')) {
    const obstacle = host.state === 'no-docker' ? 'this host has no Docker' : host.obstacle;
    if (isOn && obstacle !== undefined) throw new CommandError(printable(obstacle));
    io.err(
      planText(host, isOn) +
        (isOn ? GATE_TEXT : 'All containers on bridges will be open, and have no flows.\n'),
    );
    if (!isAgreed) await confirm(io);
  }
  return client.call('setBridges', { body: { on: isOn } });
}

interface Including {
  yes?: boolean | undefined;
  dryRun?: boolean | undefined;
  /** Default: true. */
  allHosts?: boolean;
  /** Whether the command needs a yes in any case, which must then come before the first change. */
  needsYes?: boolean;
  /** Runs before the first change, and rejects if the command would be refused afterwards. */
  check?: () => Promise<unknown>;
}

/**
 * Turns the rules on for another command, if one of `names` is on a bridge without them. No names stand for all
 * containers. It asks only if a verdict can change. Returns the names that were on such a bridge.
 */
export async function includeBridges(
  io: Io,
  client: Client,
  names: readonly string[],
  { yes, dryRun, allHosts = true, needsYes, check }: Including,
): Promise<string[]> {
  const all = await client.call('previewBridges', { query: { allHosts } });
  const hosts = all.filter(({ state }) => state === 'off' || state === 'unknown');
  const namedOn = ({ containers }: api.BridgesPreview): string[] =>
    names.filter((given) =>
      containers.some(({ name, project, service }) =>
        [name, project, `${project}/${service}`].includes(given),
      ),
    );
  const found = hosts.flatMap(namedOn);
  if (names.length > 0 && found.length === 0) return [];
  for (const host of hosts.filter(({ obstacle }) => obstacle !== undefined)) {
    const line = printable(`cannot protect containers on the bridges of ${host.node}: ${host.obstacle}`);
    if (namedOn(host).length > 0) throw new CommandError(line);
    io.err(`weir: ${line}\n`);
  }
  const possible = hosts.filter(({ obstacle }) => obstacle === undefined);
  if (possible.length === 0) return found;
  await check?.();
  io.err(possible.map((host) => planText(host, true)).join('') + GATE_TEXT);
  if (dryRun) return found;
  if (!yes && (needsYes || possible.flatMap(effects).length > 0)) await confirm(io);
  const states = await Promise.all(
    possible.map(({ node }) => client.call('setBridges', { body: { on: true, node } })),
  );
  io.err(states.map(cutOffText).join(''));
  return found;
}

export function cutOffText({ cutOff }: api.Bridges): string {
  return cutOff.map(({ name, reason }) => `${printable(`${name} is cut off: ${reason}`)}\n`).join('');
}
