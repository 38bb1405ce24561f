/**
 * Checks that the body of a request is a GraphQL query. The check knows one plain form of JSON, and looks for no attack:
 * whatever has another form is no query. Only requests that a rule with `query` could allow wait for their body.
 */

/** Starts the key of the lookup that tells whether a rule with `query` fits a request. */
export const WANTS_QUERY = 'g';
/** The line that the key of a query gets after its headers. No header can have such a name. */
export const IS_QUERY = String.raw`\x28query\x29`;

const SPACE = String.raw`[\x20\t\r\n]*+`;
const STRING = String.raw`\x22(?:[^\x22\x5c\x00-\x1f]++|\x5c[\x22\x5c/bfnrt]|\x5cu[\da-fA-F]{4})*+\x22`;
const list = (open: string, item: string, close: string): string =>
  `${open}${SPACE}(?:${item}${SPACE}(?:,${SPACE}${item}${SPACE})*+)?+${close}`;
const member = (key: string, value: string): string => `${key}${SPACE}:${SPACE}${value}`;
const VALUE = String.raw`(?<v>${STRING}|[-+.\w]++|${list(String.raw`\[`, '(?&v)', String.raw`\]`)}|${list(String.raw`\{`, member(STRING, '(?&v)'), String.raw`\}`)})`;
/**
 * The text of an operation, in ASCII, without the words that start another kind than a query. An escape may only stand
 * for a character that is no part of a word: Go escapes `<`, `>` and `&`.
 */
const DOCUMENT = String.raw`\x22(?:(?!(?i:mutation|subscription)\b)[A-Za-z_]\w*+|[^\w\x22\x5c\x00-\x1f\x7f-\xff]|\d|\x5c[\x22\x5c/nrt]|\x5cu00(?:2[\da-fA-F]|3[a-fA-F]))*+\x22`;
const OTHER = `(?:${member(String.raw`\x22variables\x22`, '(?&v)')}|${member(String.raw`\x22operationName\x22`, `(?:${STRING}|null)`)})`;
/** One object, with exactly one `query`. Other keys, such as `extensions` and `id`, could name a stored operation. */
const QUERY_BODY = String.raw`(?(DEFINE)${VALUE})\A${SPACE}\{${SPACE}(?:${OTHER}${SPACE},${SPACE})*+${member(String.raw`\x22query\x22`, DOCUMENT)}${SPACE}(?:,${SPACE}${OTHER}${SPACE})*+\}${SPACE}\z`;

const IS_PLAIN_JSON = [
  '{ req.fhdr_cnt(content-type) eq 1 }',
  String.raw`{ req.fhdr(content-type) -m reg -i '^application/json(;\x20?charset=utf-?8)?$' }`,
  '!{ req.fhdr(content-encoding) -m found }',
  '!{ req.fhdr(upgrade) -m found }',
  '!{ query -m found }',
].join(' ');

/**
 * Returns the rules that mark the key of a query. They come before the steps. `map` is the path of the rules' map.
 * `renewals` build the key again, because the rules may have changed before the body has arrived.
 */
export function queryRules(map: string, renewals: readonly string[]): string[] {
  const isWanted = '{ var(txn.query) -m found }';
  // as text, a body ends at its first zero byte
  const isWhole = '{ internal.htx.has_eom -m bool } { req.body_len,sub(txn.query) eq 0 }';
  return [
    `http-request set-var(txn.query) str(${WANTS_QUERY}),concat(,txn.key),map_regm(${map}) if METH_POST`,
    `http-request wait-for-body time 30s if ${isWanted}`,
    ...renewals.map((rule) => `${rule} if ${isWanted}`),
    `http-request set-var(txn.query) req.body,concat(),length if ${isWanted}`,
    String.raw`http-request set-var-fmt(txn.key) "%[var(txn.key)](query)\r\n" if ${isWanted} ${IS_PLAIN_JSON} ${isWhole} { req.body -m reg '${QUERY_BODY}' }`,
  ];
}
