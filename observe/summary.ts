/**
 * Writes the one-line description of a packet, DNS query or request that `weir monitor` prints, such as
 * `10.11.13.37:4242 -> 10.11.101.61:80 tcp SYN`. It becomes the field `summary` of the event's flow. Text that a
 * container has chosen is escaped, so that it cannot forge other parts of the line.
 */
import { type api, REASON_PASSED } from '../base/core/index.ts';
import { notesOn, requestUrl } from './hubble/summary.ts';

/** A summary lists at most this many topics and addresses. */
const MAX_TOPICS = 10;
const MAX_ADDRESSES = 4;
/** The texts for a DNS answer without addresses, by its response code. */
const RCODES = ['no address', 'FORMERR', 'SERVFAIL', 'NXDOMAIN', 'NOTIMP', 'REFUSED'];

export function hostPort(address: string, port: number | undefined): string {
  if (port === undefined) return address;
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`;
}

/** Returns a client's text as one word of visible ASCII, so that it cannot look like another part of the line. */
function escapedWord(text: string): string {
  return text.replace(/[^!-~]/gu, (character) => {
    const hex = character.codePointAt(0)!.toString(16);
    return hex.length > 2 ? `\\u{${hex}}` : `\\x${hex.padStart(2, '0')}`;
  });
}

function answerText(answer: string | undefined, latencyMs: number | undefined): string {
  if (answer === undefined) return '';
  return ` => ${answer}${latencyMs === undefined ? '' : ` in ${Number(latencyMs.toFixed(1))} ms`}`;
}

function httpText(request: api.FlowHttp): string {
  const { method, protocol, status, latencyMs } = request;
  if (method === '') return `invalid request${answerText(status?.toString(), latencyMs)}`;
  const version = protocol === undefined || protocol === 'HTTP/1.1' ? '' : ` ${escapedWord(protocol)}`;
  const answer = answerText(status?.toString(), latencyMs);
  return [
    `${escapedWord(method)} ${escapedWord(requestUrl(request))}${version}${answer}`,
    ...notesOn(request),
  ].join(', ');
}

function kafkaText({ apiKey, apiVersion, clientID, topics, errorCode, latencyMs }: api.FlowKafka): string {
  const more = topics.length > MAX_TOPICS ? ` and ${topics.length - MAX_TOPICS} more` : '';
  const topic =
    topics.length === 0 ? '' : ` topic ${topics.slice(0, MAX_TOPICS).map(escapedWord).join()}${more}`;
  const client = clientID === '' ? '' : ` client ${escapedWord(clientID)}`;
  const answered = latencyMs === undefined ? undefined : 'answer';
  const answer = errorCode ? `error ${errorCode}` : answered;
  return `${apiKey} v${apiVersion}${topic}${client}${answerText(answer, latencyMs)}`;
}

function requestText(request: api.FlowRequest): string {
  if (request.kind === 'http') return httpText(request);
  if (request.kind === 'kafka') return kafkaText(request);
  return request.serverName === '' ? 'no server name' : `server name ${escapedWord(request.serverName)}`;
}

function dnsAnswerText({ rcode, addresses }: api.FlowDns): string {
  if (rcode === undefined) return '';
  if (addresses.length === 0) return ` => ${RCODES[rcode] ?? `error ${rcode}`}`;
  const more = addresses.length > MAX_ADDRESSES ? ` and ${addresses.length - MAX_ADDRESSES} more` : '';
  return ` => ${addresses.slice(0, MAX_ADDRESSES).join()}${more}`;
}

function packetText({ source, protocol, tcpFlags, icmp, dnsName }: api.Flow): string {
  // An event for an address in a DNS answer has no port, and so no protocol to show.
  const words = dnsName === undefined || source.port !== undefined ? [protocol.toLowerCase()] : [];
  if (icmp !== undefined) words.push(icmp.name);
  if (tcpFlags !== undefined && tcpFlags.length > 0) words.push(tcpFlags.join(', '));
  if (dnsName !== undefined) words.push(dnsName);
  return words.join(' ');
}

function contentText(flow: api.Flow): string {
  const { request, dns, verdict, reason } = flow;
  if (dns !== undefined) return `${dns.type} ${escapedWord(dns.query)}${dnsAnswerText(dns)}`;
  if (request === undefined) return packetText(flow);
  return `${requestText(request)}${verdict === 'allowed' && reason !== REASON_PASSED ? `, ${reason}` : ''}`;
}

/** Returns "10.11.13.37:4242 -> 10.11.101.61:80 tcp SYN", the format of Cilium's monitor. */
export function summarize(flow: api.Flow): string {
  const { source, destination } = flow;
  return `${hostPort(source.ip, source.port)} -> ${hostPort(destination.ip, destination.port)} ${contentText(flow)}`;
}
