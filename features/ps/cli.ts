/** `weir ps` prints one line for each running container: whether it is protected, its ports, and its recent denials. */
import type { Command } from 'commander';
import {
  CommandError,
  type Context,
  describeUnavailable,
  hostPort,
  type OutputOptions,
  printable,
  show,
  table,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
// past the index: the command must not load the whole policy
import { commandLines, explainOverride } from '../../policy/advice/override.ts';

interface Options extends OutputOptions {
  wide?: boolean;
}

const MAX_NAMED = 3;
/** For each family, the ranges without which `all` is the internet. */
const PRIVATE_RANGES = [['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'], ['fc00::/7']];
const HEADERS = ['CONTAINER', 'INGRESS', 'EGRESS', 'DENIED', 'PORTS', 'NOTE'];
/** The width of all cells of a line: 100 columns without the gaps. */
const ROOM = 100 - 3 * (HEADERS.length - 1);

export function addPs(program: Command, context: Context): void {
  withOutput(program.command('ps'))
    .description('list all running containers, and show which are protected')
    .option('--wide', 'shorten nothing, and give each port and note a line')
    .action(async (options: Options, command: Command) => {
      const list = await context.client(command).call('listContainers');
      await show(context.io, options, list, () => listText(list, options.wide === true));
      if (list.unavailable.length > 0)
        throw new CommandError(printable(`the list is incomplete: ${describeUnavailable(list.unavailable)}`));
    });
}

/** Returns a table for each host, and then the advice and the cuts that have no container. */
export function listText({ containers, cuts, unavailable }: api.ContainerList, isWide: boolean): string {
  const nodes = [...new Set([...containers, ...unavailable].map(({ node }) => node))];
  const tables = nodes.flatMap((node) => {
    const rows = containers.filter((each) => each.node === node).map((each) => cells(each, cuts, isWide));
    if (rows.length === 0) return [];
    return (
      (nodes.length > 1 ? `Host ${printable(node)}:\n` : '') + table(HEADERS, isWide ? rows : fitted(rows))
    );
  });
  const absent = cuts.filter((name) => !containers.some((each) => each.name === name));
  const lines =
    adviceText(containers, cuts) +
    absent.map((name) => `Cut, but not seen running: ${printable(name)}\n`).join('');
  return [tables.join('\n') || table(HEADERS, []), ...(lines === '' ? [] : [lines])].join('\n');
}

/** Prints each text once, after its containers. A column would shorten it. */
function adviceText(containers: readonly api.ListedContainer[], cuts: readonly string[]): string {
  const names = new Map<string, string[]>();
  const textsOf = ({ name, cutOff, advice = [], bypasses }: api.ListedContainer): string[] => [
    ...(cutOff === undefined ? [] : [`cut off: ${cutOff}`]),
    ...(cuts.includes(name) ? commandLines(explainOverride({ cause: 'cut', container: name })) : []),
    ...bypasses.flatMap(({ remedy = [] }) => remedy),
    ...advice,
  ];
  for (const container of containers)
    for (const text of new Set(textsOf(container)))
      names.set(text, [...(names.get(text) ?? []), container.name]);
  const short = (all: string[]): string =>
    all.slice(0, MAX_NAMED).join(', ') +
    (all.length > MAX_NAMED ? ` and ${all.length - MAX_NAMED} more` : '');
  return [...names].map(([text, all]) => `${printable(`${short(all)}: ${text}`)}\n`).join('');
}

function cells(container: api.ListedContainer, cuts: readonly string[], isWide: boolean): string[][] {
  const { name, ingress, egress, bypasses } = container;
  const count = isWide ? String : shortCount;
  const notes = [
    ...(container.cutOff === undefined ? [] : ['cut off']),
    ...(cuts.includes(name) && (ingress.state !== 'cut' || egress.state !== 'cut') ? ['cut incomplete'] : []),
    ...bypasses.map(({ message }) => message),
    ...(ingress.hasDenyRules || egress.hasDenyRules ? ['has deny rules'] : []),
    ...(ingress.allowsAll || egress.allowsAll ? ['rules allow all'] : []),
  ];
  const denied = container.isOnWeir ? `${count(ingress.denials)}/${count(egress.denials)}` : '-';
  return [
    [name],
    [ingress.state],
    [egress.state],
    [denied],
    (isWide ? widePorts : shortPorts)(container.ports),
    notes,
  ];
}

function shortCount(count: number): string {
  if (count < 1e3) return String(count);
  return count < 1e6 ? `${Math.floor(count / 1e3)}k` : `${Math.floor(count / 1e6)}M`;
}

function widePorts(ports: readonly api.ContainerPort[]): string[] {
  return ports.map(
    ({ address, hostPort: outer, port, protocol, openTo, except }) =>
      `${hostPort(address, outer)}->${port}/${protocol.toLowerCase()} (${openTo.join(', ') || 'nobody'}` +
      `${except.length > 0 ? ` except ${except.join(', ')}` : ''})`,
  );
}

/** Groups the ports by their clients on any address. Those that are open to all come first, so no shortening hides them. */
function shortPorts(ports: readonly api.ContainerPort[]): string[] {
  const clients = new Map<string, string[]>();
  for (const { hostPort: port, protocol, openTo, except } of ports) {
    const name = protocol === 'TCP' ? String(port) : `${port}/${protocol.toLowerCase()}`;
    clients.set(name, [
      ...(clients.get(name) ?? []),
      ...(PRIVATE_RANGES.some((ranges) => ranges.every((each) => except.includes(each)))
        ? openTo.map((each) => (each === 'all' ? 'internet' : each))
        : openTo),
    ]);
  }
  const groups = new Map<string, string[]>([['all', []]]);
  for (const [name, openTo] of clients) {
    const who = openTo.includes('all') ? 'all' : [...new Set(openTo)].join(',') || 'nobody';
    groups.set(who, [...(groups.get(who) ?? []), name]);
  }
  return [...groups].flatMap(([who, names]) => (names.length === 0 ? [] : `${who}: ${names.join(',')}`));
}

/** Puts each row on one line, and narrows the widest columns until the table fits. A name keeps its end, which differs most. */
function fitted(rows: readonly string[][][]): string[][] {
  const texts = rows.map((row) => row.map((items) => printable(items.join('; '))));
  const widths = HEADERS.map((header, at) =>
    Math.min(ROOM, Math.max(header.length, ...texts.map((row) => row[at]!.length))),
  );
  while (widths.reduce((sum, width) => sum + width) > ROOM)
    widths[widths.lastIndexOf(Math.max(...widths))]!--;
  return texts.map((row) =>
    row.map((text, at) => {
      const width = widths[at]!;
      if (text.length <= width) return text;
      const head = at === 0 ? Math.floor(width / 3) : width - 1;
      return `${text.slice(0, head)}…${text.slice(text.length - (width - 1 - head))}`;
    }),
  );
}
