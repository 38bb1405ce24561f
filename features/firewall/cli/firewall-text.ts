/** Formats the results of weir firewall. */
import { durationText, printable, table } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { revisionLine } from '../../../network/cli.ts';

type Port = api.FirewallPort;

const OWNERS: Record<Port['kind'], (port: Port) => string> = {
  process: ({ owner, pid }) => `${owner} (pid ${pid})`,
  'host-network': ({ owner }) => `container ${owner} (host network)`,
  published: ({ owner }) => `container ${owner} *`,
  service: ({ owner }) => `service ${owner} *`,
  docker: ({ owner }) => `container ${owner} (Docker)`,
  kernel: ({ owner }) => owner,
};
const FOOTNOTE = '* Published by weir: the policy of the container must allow the client too.\n';

function peersText(openTo: readonly string[], except: readonly string[] = []): string {
  if (openTo.length === 0) return 'nobody';
  if (openTo.join() === 'host') return 'host only';
  return `${openTo.join(', ')}${except.length > 0 ? ` except ${except.join(', ')}` : ''}`;
}

function portTable(ports: readonly Port[]): string {
  const hasOutlook = ports.some(({ openToIfEnforced }) => openToIfEnforced !== undefined);
  const rows = ports.map((port) => [
    `${port.port}/${port.protocol.toLowerCase()}`,
    port.addresses.join(', '),
    OWNERS[port.kind](port),
    peersText(port.openTo, port.except),
    port.openToIfEnforced === undefined ? '' : peersText(port.openToIfEnforced),
  ]);
  const hasPublished = ports.some(({ kind }) => kind === 'published' || kind === 'service');
  const headers = ['PORT', 'ADDRESS', 'OWNER', 'OPEN TO', hasOutlook ? 'IF ENFORCED' : ''];
  return table(headers, rows) + (hasPublished ? FOOTNOTE : '');
}

function stateLine({ mode, hasRules }: Pick<api.FirewallStatus, 'mode' | 'hasRules'>): string {
  if (!hasRules) return `No rule selects this host, so its firewall closes no port (mode ${mode}).\n`;
  if (mode === 'enforce') return 'The host firewall is enforced.\n';
  return `The host firewall is in mode ${mode}: it closes no port until \`weir firewall mode enforce\`.\n`;
}

export function statusText(status: api.FirewallStatus): string {
  const { pending, ports, notes } = status;
  const waiting =
    pending === undefined
      ? ''
      : `Revision ${pending.revision} is pending: it is rolled back in ${durationText(pending.seconds)} unless you run \`weir policy confirm\`.\n`;
  const noted = notes.map((note) => `Note: ${printable(note)}\n`).join('');
  return `${stateLine(status)}${waiting}\n${portTable(ports)}${noted}`;
}

function sshLine({ port, openTo, except }: api.SshPort): string {
  if (openTo.length === 0) return `SSH (port ${port}) is closed.\n`;
  const stays = openTo.includes('all') ? 'stays open to' : 'is open only to';
  return `SSH (port ${port}) ${stays} ${printable(peersText(openTo, except))}.\n`;
}

export function changeText(answer: api.FirewallChange): string {
  const { changed, ssh, mode, hasRules } = answer;
  const isClosed = ({ openTo }: Port): boolean => openTo.length === 0;
  const section = (title: string, ports: readonly Port[]): string =>
    ports.length === 0
      ? ''
      : `${title} ${mode === 'enforce' ? 'now' : 'if enforced'}:\n${portTable(ports)}\n`;
  return [
    revisionLine(answer),
    section('Closed', changed.filter(isClosed)),
    section(
      'Changed',
      changed.filter((port) => !isClosed(port)),
    ),
    changed.length === 0 ? 'Nothing changes for the ports that are in use.\n' : '',
    ...(hasRules ? ssh.map(sshLine) : []),
    mode === 'enforce' && hasRules ? '' : stateLine(answer),
  ].join('');
}
