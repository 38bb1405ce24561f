/**
 * Recognizes common mistakes in the items (list elements) of the labels `weir.ingress` and `weir.egress`, so that the
 * error or warning can say what to write instead. For example, `https://example.com` is a URL, and gets the hint to
 * write `example.com:443`. `rejectMistake` refuses items that would parse but select the wrong peers, `explain`
 * improves the error for an item that does not parse, and `doubtAbout` warns about one that may be intended.
 */
import type { UserError } from '../../base/core/index.ts';
import { invalidItem } from './invalid-item.ts';
import { ENTITIES } from './peer-text.ts';
import { splitRequest } from './request-text.ts';

const PORT = /^\d+(-\d+)?(\/[a-z]+)?$/i;
const URL_PARTS = /^([a-z][a-z\d+]*):\/\/(?:[^/@]*@)?(\[[^\]]*\]|[^/:?#]+)(?::(\d+))?/i;
const DEFAULT_PORTS = new Map([
  ['http', '80'],
  ['https', '443'],
]);
/**
 * The keywords that must be in lower case. `none` is left out: `None` is read as a container, which allows nothing
 * either.
 */
const KEYWORDS = [...ENTITIES.filter((name) => name !== 'none'), 'host.docker.internal'];
/** Matches words that look like keywords, and are seldom the names of containers. */
const LIKE_KEYWORD =
  /^(any(where)?|external|localhost|dns|tcp|udp|icmp|true|false|allow|deny|world-ipv[46]|remote_?node)$/i;

/** Returns an item without its port and protocol. */
function itemPeer(item: string): string {
  return item.replace(/(:[\d-]+)?(\/[a-z]+)?$/i, '');
}

/**
 * Throws UserError POLICY_LABEL_INVALID for an item that is valid, but would select other peers than it is meant to.
 * Only new containers and networks are checked: the other items of a running container must stay in force.
 */
export function rejectMistake(text: string): void {
  const [item] = splitRequest(text);
  const peer = itemPeer(item);
  const keyword = KEYWORDS.find((name) => name !== peer && name === peer.toLowerCase());
  if (keyword !== undefined) {
    const hint = `write ${keyword}${text.slice(peer.length)}, or weir:name=${text} for a container with this name`;
    throw invalidItem(`"${keyword}" must be in lower case`, hint);
  }
  if (/^\d+-\d+$/.test(item.replace(/\/[a-z]+$/i, '')))
    throw invalidItem('the peer is missing', 'write PEER:PORT');
  if (/^[^=]+=.*[\s;&|][\w./:-]+=/.test(item))
    throw invalidItem('a comma is missing', 'write role=db, role=cache; a peer has one label');
  if (/^(?!weir:(network|cluster)=)[^=]+=.*\+weir:cluster=/.test(item))
    throw invalidItem('the cluster must come first', 'write weir:cluster=NAME+key=value');
  if (/^[^=]+==/.test(item)) throw invalidItem('"==" is not supported', `write ${item.replace('==', '=')}`);
  if (/^["']|^\[[^=\]]*=|^[^=]+=.*\s#/.test(item)) throw invalidItem('is not a peer', 'write key=value');
}

/** Returns the reason why an item was refused, if it is a common mistake. `before` are the earlier items of the list. */
export function explain(item: string, before: readonly string[]): UserError | undefined {
  if (/\$[{(a-z_]|\{\{/i.test(item))
    return invalidItem('contains a variable', 'weir does not replace variables: write the value');
  const [, scheme, host, port] = URL_PARTS.exec(item) ?? [];
  if (scheme !== undefined)
    return invalidItem(
      'is a URL',
      `write ${host}:${port ?? DEFAULT_PORTS.get(scheme.toLowerCase()) ?? 'PORT'}`,
    );
  if (PORT.test(item)) {
    const peer = itemPeer(splitRequest(before.findLast((each) => !PORT.test(each)) ?? 'world')[0]);
    return invalidItem('is a port without a peer', `write the peer before each port, as in ${peer}:${item}`);
  }
  const found = CAUSES.find(([pattern]) => pattern.test(item));
  return found && invalidItem(found[1], found[2]);
}

const CAUSES: readonly [item: RegExp, problem: string, hint: string][] = [
  [/^["']|["']$|^\[(?![\da-f:.]+(\/\d+)?\])/i, 'has quotes or brackets', 'write the list without them'],
  [/\s#/, 'has a comment', 'write comments on lines of their own'],
  [/^(?!.*\s[/(^]).*;/, 'has a semicolon', 'separate peers with commas'],
  [
    /^[\w.*-]+\.[a-z]+(:\d+)?\/(?!(tcp|udp|sctp|icmp)\b)[^=]*$/i,
    'has a path',
    'write HOST:PORT; for plain HTTP, a path can follow after a space',
  ],
  [
    /^[\w-]+:\d+\/(?!(tcp|udp|sctp|icmp)\b)\w*[/.*]/i,
    'has a path',
    'write a space before it, as in web:80 /public/.*',
  ],
  [
    /^(\/|(GET|HEAD|POST|PUT|PATCH|DELETE|produce|consume)[\s|])/,
    'is a request without a peer',
    'write the peer before each request, as in web:80 GET /a, web:80 POST /b',
  ],
  [
    /^[^\s:]+\s+(\/|(GET|HEAD|POST|PUT|PATCH|DELETE|produce|consume)\b)/,
    'has a request without a port',
    'write PEER:PORT before it, as in web:80 GET /public/.*',
  ],
  [/^[^\s:]+\s+any-name$/, 'has any-name without a port', 'write it as in example.com:443 any-name'],
  [/^\*@/, '"*" is not a container', 'write weir:cluster=NAME for all containers of a cluster'],
  [
    /^\*(:\d+)?$/,
    '"*" stands for public sites, so it is possible in weir.egress only',
    'write world for external addresses, or all for every peer',
  ],
  [/^\.[a-z]/i, 'starts with a dot', 'write *.example.com for the names below a domain'],
  [
    /^(\w[\w.-]*:)?\d+:\d+(\/\w+)?$/,
    'has two ports',
    "write PEER:PORT with the container's port, or a range such as 8000-8100",
  ],
];

/** Returns how an item is read if that may be a surprise, but may also be intended. */
export function doubtAbout(item: string): string | undefined {
  const peer = itemPeer(splitRequest(item)[0]);
  if (LIKE_KEYWORD.test(peer))
    return `"${peer}" means a service or container with this name; other peers are ${ENTITIES.join(', ')}`;
  if (/^(GET|HEAD|POST|PUT|PATCH|DELETE)$/.test(item))
    return `"${item}" means a service or container with this name; write several methods as GET|POST`;
  const value = /=(.*[\s;|"'*].*)/.exec(peer.replace('weir:cluster=*', ''))?.[1];
  return value === undefined ? undefined : `${JSON.stringify(value)} is read as one exact label value`;
}
