/**
 * The answers to denied requests. If the client's own rules deny a request, the answer names it, and the item of
 * `weir.egress` that would allow it. The rules of a server stay hidden.
 */
import { ENTITIES, SPELLINGS } from '../../../policy/index.ts';
import { IS_DRAINED } from './answers-config.ts';
import { ACTION } from './maps.ts';

const FIRST_LINE = 'Access denied';
const BY_EGRESS = `{ var(txn.result) -m beg ${ACTION.deny}de ${ACTION.suggest}de }`;
const HAS_REQUEST = '{ var(txn.denied) -m found }';
const HAS_ITEM = '{ var(txn.item) -m found }';
const MAX_PATH = 512;

/** Neither an entity nor an address, which would be another peer in an item. */
const NAME = String.raw`(?!(?:${ENTITIES.join('|')})\x20)(?![^\x20]{254})(?=[^\x20]*[a-z][\w-]*\x20)[a-z\d][\w-]*(?:\.[\w-]+)*`;
const DOTS = [SPELLINGS.parent, SPELLINGS.dot].map(({ regex }) => regex(String.raw`\z`)).join('|');
/** Only `.+()` need an escape in a pattern, and nothing in single quotes or in a label. */
const PATH = String.raw`(?!.*(?:${DOTS}))/(?:[\w./~@:=&;!+()-]|%(?!00)[\da-fA-F]{2})*`;
/** For the text `METHOD HOST PATH`. */
const FITS_ITEM = String.raw`^(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)\x20${NAME}\x20(?!.{${MAX_PATH}})${PATH}\z`;

const REQUEST = 'weir: the egress rules of this container do not allow %[var(txn.denied)]';
const ITEM = "'%[var(txn.item)]'";
const ADVICE = [
  `To allow it, add this item to the label weir.egress: %[var(txn.item)]`,
  `  or start with: weir run --allow ${ITEM}`,
  `  or, on the host: weir allow CONTAINER ${ITEM}`,
];

/**
 * Sets the texts for `grpcDenials` and `httpDenials`, in printable ASCII. An item with a request means HTTP inside TLS
 * on port 443, and plain HTTP on others, so there is none for the opposite.
 */
export function denialTexts(isInsideTls: boolean): string[] {
  const set = (name: string, expression: string): string =>
    `http-request set-var(txn.${name}) '${expression}' if ${BY_EGRESS}`;
  const shown = (length: number): string => `bytes(0,${length}),regsub("[^!-~]",?,g)`;
  const mayHelp = `{ var(txn.result) -m beg ${ACTION.suggest} } ${isInsideTls ? '' : '!'}{ dst_port 443 }`;
  const isWhole = String.raw`!{ url -m reg '\x23' }`;
  const format = (name: string, text: string, condition: string): string =>
    `http-request set-var-fmt(txn.${name}) "${text}" if ${condition}`;
  return [
    set('verb', `method,concat(),${shown(32)}`),
    set('peer', `req.fhdr(host),lower,regsub("[.]?(:[0-9]*)?$",),${shown(255)}`),
    set('path', String.raw`url,regsub("^[a-z]+://[^/?]*",,i),regsub("[?\\x23].*",),${shown(MAX_PATH)}`),
    format('denied', '%[var(txn.verb)] %[var(txn.peer)]:%[dst_port]%[var(txn.path)]', BY_EGRESS),
    format('parts', '%[var(txn.verb)] %[var(txn.peer)] %[var(txn.path)]', `${mayHelp} ${isWhole}`),
    String.raw`http-request set-var(txn.path) 'var(txn.path),regsub("[.+()]","\\x5c\\0",g)' if ${HAS_REQUEST}`,
    format(
      'item',
      '%[var(txn.peer)]:%[dst_port] %[var(txn.verb)] %[var(txn.path)]',
      `{ var(txn.parts) -m reg '${FITS_ITEM}' }`,
    ),
  ];
}

/** For requests that fit `condition`. */
export function grpcDenials(condition: string): string[] {
  const answer = (message: string, further = ''): string =>
    `http-request return status 403 hdr grpc-status 7 hdr grpc-message "${message}" if ${condition} ${further}`;
  // a client decodes the escapes in this header
  const encoded = (name: string): string => `%[var(txn.${name}),regsub(%,%25,g)]`;
  const request = `${FIRST_LINE}. ${REQUEST.replace('%[var(txn.denied)]', encoded('denied'))}`;
  return [
    answer(`${request}. To allow it, add this item to the label weir.egress: ${encoded('item')}`, HAS_ITEM),
    answer(request, HAS_REQUEST),
    answer(FIRST_LINE),
  ];
}

/** For requests that fit `condition`, except uploads. */
export function httpDenials(condition: string): string[] {
  const answer = (body: string, further = ''): string =>
    `http-request return status 403 content-type text/plain ${body} if ${condition} !${IS_DRAINED} ${further}`;
  const explained = (lines: string[]): string =>
    String.raw`lf-string "${FIRST_LINE}\r\n${lines.join(String.raw`\r\n`)}\r\n" hdr x-content-type-options nosniff`;
  return [
    answer(explained([REQUEST, ...ADVICE]), HAS_ITEM),
    answer(explained([REQUEST]), HAS_REQUEST),
    answer(String.raw`string "${FIRST_LINE}\r\n"`),
  ];
}
