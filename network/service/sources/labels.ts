/**
 * Parses the labels with which a container declares services:
 *
 *     weir.service=web:80,metrics:9100:9101/udp   NAME:PORT[:TARGETPORT][/PROTOCOL], separated by commas or lines
 *     weir.publish=8080:80                        [RANGE:|ADDRESS:]HOSTPORT:PORT[/PROTOCOL], a port of one of these services
 */
import { type LabelKey, splitList } from '../../../base/core/index.ts';
import type { Member, Protocol } from '../contract.ts';
import { invalid, parseName, parsePort, parseProtocol, requireSamePort } from '../port.ts';
import { type FloatingPort, floatingText, parseFloatingPort, RANGE_NAME } from './floating-port.ts';

export const SERVICE_LABEL = 'weir.service' satisfies LabelKey;
export const PUBLISH_LABEL = 'weir.publish' satisfies LabelKey;

/** A port of a service, and the port of the container behind it. */
export interface LabelledPort {
  name: string;
  port: number;
  targetPort: number;
  protocol: Protocol;
  /** Ports of the host. */
  publish: number[];
  /** Ports on single addresses; missing if there are none. */
  floating?: FloatingPort[];
}

/** Returns the ports that the labels declare; none without these labels. Throws UserError SERVICE_INVALID. */
export function parseLabels(labels: Member['labels']): LabelledPort[] {
  const ports = labelItems(labels, SERVICE_LABEL).map(({ text, where }) => parseService(text, where));
  const repeated = ports.find((port, at) => ports.findIndex((other) => isSame(port, other)) !== at);
  if (repeated !== undefined)
    throw invalid(
      `label ${SERVICE_LABEL}: ${labelledPortText(repeated)} is declared twice`,
      'declare each port once',
    );
  for (const { text, where } of labelItems(labels, PUBLISH_LABEL)) publish(ports, text, where);
  return ports;
}

/**
 * Splits a valid `weir.publish` into the entries for all addresses of the host, such as `8080:80`, and those with a
 * range or address, such as `lan:80:80`.
 */
export function splitPublish(value: string): { publish?: string; floating?: string } {
  const items = splitList(value);
  const floating = items.filter((item) => item.split(':').length > 2);
  if (floating.length === 0) return { publish: value };
  const others = items.filter((item) => !floating.includes(item));
  return { ...(others.length > 0 && { publish: others.join() }), floating: floating.join() };
}

/** Returns the items of a label, and how errors refer to them. */
function labelItems(labels: Member['labels'], label: string): { text: string; where: string }[] {
  const value = labels[label];
  if (value === undefined) return [];
  const where = `label ${label}=${value.slice(0, 200)}`;
  const items = splitList(value);
  return (items.length === 0 ? [''] : items).map((text) => ({ text, where }));
}

function parseService(text: string, where: string): LabelledPort {
  const [address = '', protocol, ...more] = text.split('/');
  const [name = '', port, target = port, ...rest] = address.split(':');
  if (port === undefined || target === undefined || more.length + rest.length > 0)
    throw invalid(`${where}: ${JSON.stringify(text)} is not a service`, 'write NAME:PORT, as in web:80');
  const parsed = {
    name: parseName(name, where),
    port: parsePort(port, where),
    targetPort: parsePort(target, where),
    protocol: parseProtocol(protocol, where),
    publish: [],
  };
  requireSamePort(parsed, [parsed.targetPort], where);
  return parsed;
}

/** Adds the port of the host to the service port that it leads to. */
function publish(ports: LabelledPort[], text: string, where: string): void {
  const { outside, port, protocol } = parsePublished(text, where);
  const found = findPort(ports, { port, protocol }, where);
  // `place` is where the port is published: "the host", the name of a range, or an address.
  const { on: place, port: hostPort } =
    typeof outside === 'number' ? { on: 'the host', port: outside } : outside;
  // Each service has its own address from a range, so only its own ports can conflict.
  const rivals = RANGE_NAME.test(place) ? ports.filter(({ name }) => name === found.name) : ports;
  const other = rivals.find((each) => each.protocol === protocol && isPublished(each, outside));
  if (other !== undefined)
    throw invalid(
      `${where}: port ${hostPort}/${protocol} of ${place} leads to ${labelledPortText(other)} already`,
      `use another port of ${place}`,
    );
  requireSamePort(found, [hostPort], where);
  if (typeof outside === 'number') found.publish.push(outside);
  else found.floating = [...(found.floating ?? []), outside];
}

function parsePublished(
  text: string,
  where: string,
): { outside: FloatingPort | number; port: number; protocol: Protocol } {
  const [, hostText, portText, protocolText] = /^([^/]+):([^:/]+)(?:\/(.*))?$/.exec(text) ?? [];
  if (hostText === undefined || portText === undefined) {
    // YAML reads 8022:22 as a number with the base 60.
    const hint = /^\d+$/.test(text)
      ? 'write HOSTPORT:PORT, in YAML files with quotes, as in "8022:22"'
      : 'write HOSTPORT:PORT, as in 8080:80';
    throw invalid(`${where}: ${JSON.stringify(text)} is not a published port`, hint);
  }
  if (/^[a-z[]|\./i.test(hostText) && !/:\d+$/.test(hostText))
    throw invalid(
      `${where}: ${JSON.stringify(text)} has only one port`,
      `write ${hostText}:${portText}:${portText}`,
    );
  const outside = hostText.includes(':') ? parseFloatingPort(hostText, where) : parsePort(hostText, where);
  return { outside, port: parsePort(portText, where), protocol: parseProtocol(protocolText, where) };
}

function findPort(
  ports: readonly LabelledPort[],
  { port, protocol }: Pick<LabelledPort, 'port' | 'protocol'>,
  where: string,
): LabelledPort {
  const [found, ...others] = ports.filter((each) => each.port === port && each.protocol === protocol);
  if (found === undefined) {
    const hint =
      ports.length === 0
        ? `add ${SERVICE_LABEL}=web:${port}`
        : `declared: ${ports.map(labelledPortText).join(', ')}`;
    throw invalid(`${where}: label ${SERVICE_LABEL} declares no port ${port}/${protocol}`, hint);
  }
  if (others.length > 0)
    throw invalid(
      `${where}: services ${found.name} and ${others[0]!.name} both have port ${port}/${protocol}`,
      'give them different ports',
    );
  return found;
}

function isPublished({ publish, floating = [] }: LabelledPort, port: FloatingPort | number): boolean {
  return typeof port === 'number'
    ? publish.includes(port)
    : floating.map(floatingText).includes(floatingText(port));
}

function isSame(a: LabelledPort, b: LabelledPort): boolean {
  return a.name === b.name && a.port === b.port && a.protocol === b.protocol;
}

function labelledPortText({ name, port, protocol }: LabelledPort): string {
  return `${name}:${port}/${protocol}`;
}
