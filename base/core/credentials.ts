/**
 * weir shows users the paths of the HTTP requests that its proxy sees, and the labels of containers. Both can contain
 * passwords and tokens, which would then end up in terminals and saved files. This file replaces what looks like a
 * credential with `[secret]`. It guesses from the names of parameters and labels, from the prefixes of well-known
 * tokens, and from how random a text looks.
 *
 * Example: the path `/cart;jsessionid=A1B2` becomes `/cart;jsessionid=[secret]`.
 */

const HIDDEN = '[secret]';
const WORDS = 'token|secret|passw(?:or)?d|pwd|credential|api[-_.]?key|(?:access|private|license)[-_.]?key';

/** A quick test: a path that does not match contains no token. The lookbehind makes it scan each run only once. */
const SUSPECT = /[=:%]|(?<![\w+-])[\w+-]{16}/;
/** Matches a secret parameter in a path, as in `;jsessionid=…`. */
const PARAMETER = new RegExp(
  `([;/&](?:[\\w.-]{0,40}(?:${WORDS}|sess(?:ion)?[-_]?(?:id)?)|sid|key|auth|sig)=)[^;/&]+`,
  'gi',
);
/** Matches the token in a path of Telegram's API, as in `/bot123:ABC/sendMessage`. */
const TELEGRAM = /(\/bot)\d+(?::|%3a)[\w-]+/gi;
/** Tokens of well-known services, and JSON web tokens. */
const PREFIXED =
  /(?<![a-zA-Z\d])(?:(?:gh[pousr]_|github_pat_|glpat-|xox[a-z]-|[sr]k_(?:live|test)_|AKIA)[\w-]{12,}|eyJ[\w-]{8,}\.[\w.-]+)/g;
/** Matches a value after a segment such as `/token/`. There, hexadecimal numbers and UUIDs count as tokens, not as IDs. */
const ANNOUNCED = new RegExp(
  `(/(?:[\\w-]{0,40}(?:${WORDS}|reset|webhook)|key|hook|session)s?/)(?=[\\w-]*\\d)[\\w-]{16,}`,
  'gi',
);
/** Matches a long run of token characters. A percent escape is matched separately, so that it is never split. */
const RUN = /%[\da-f]{2}|[\w+-]{16,}/gi;

/** Whether letters and digits alternate as in generated text, and not as in `ListObjectsV2Request`. */
function isRandom(text: string): boolean {
  if (/^[\da-f]+$/i.test(text)) return false;
  if ((text.match(/\d+/g) ?? []).length >= 3) return true;
  // remove what reads like words; generated text has much left
  const rest = text.replace(/[A-Z]?[a-z]+/g, (word) =>
    word.length > 1 && /[aeiouy]/i.test(word) ? '' : word,
  );
  return /[a-z]/.test(text) && /[A-Z]/.test(text) && rest.length > text.length * 0.4;
}

/** Replaces a value with `[secret]`. Keeps encoded slashes, because a rule for the path has to name them. */
function hide(_: string, before: string, value: string): string {
  return (
    before + value.replace(/(%2f|%5c|\\)|(?:(?!%2f|%5c)[^\\])+/gi, (__, slash?: string) => slash ?? HIDDEN)
  );
}

/** Returns a path with `[secret]` in place of each token. The query stays as it is. */
export function pathWithoutTokens(path: string): string {
  if (!SUSPECT.test(path)) return path;
  const end = path.includes('?') ? path.indexOf('?') : path.length;
  const hidden = path
    .slice(0, end)
    .replace(PARAMETER, (all, before: string) => hide(all, before, all.slice(before.length)))
    .replace(TELEGRAM, `$1${HIDDEN}`)
    .replace(PREFIXED, HIDDEN)
    .replace(ANNOUNCED, `$1${HIDDEN}`)
    .replace(RUN, (run) => (run.match(/[a-z\d]{16,}/gi)?.some(isRandom) ? HIDDEN : run));
  return hidden + path.slice(end);
}

const SECRET_KEY = new RegExp(
  `${WORDS}|(?:basic|digest)[-_]?auth|authorization|(?:^|[-_.])(?:pass|dsn)$`,
  'i',
);
/** Matches the labels of weir and Docker. Their values are names and rules, even if the key mentions secrets. */
const PLAIN_KEY = /^(weir|com\.docker)\./;
const PASSWORD_HASH = /\$(?:apr1|2[aby]|[156y]|argon2\w*)\$|\{SHA\}/;

/**
 * Takes a Docker label in weir's form, `container:key=value`, and returns it with `[secret]` in place of a credential
 * in its value. Returns any other text unchanged.
 */
export function labelWithoutCredentials(label: string): string {
  const [, key, value = ''] = /^container:([^=]+)=(.+)$/s.exec(label) ?? [];
  if (key === undefined || PLAIN_KEY.test(key) || /^(true|false)$/.test(value)) return label;
  if (SECRET_KEY.test(key) || PASSWORD_HASH.test(value)) return `container:${key}=${HIDDEN}`;
  const hidden = value
    .replace(/(:\/\/)[^\s/]{1,500}@/g, `$1${HIDDEN}@`)
    .replace(/\b(Bearer|Basic) [\w.~+/=-]{12,}/g, `$1 ${HIDDEN}`)
    .replace(PREFIXED, HIDDEN)
    .replace(/(:\/\/[^\s/?]{1,300})([^\s?]*)(\?\S+)?/g, (_, origin: string, path: string, query?: string) =>
      [origin, pathWithoutTokens(path), query === undefined ? '' : `?${HIDDEN}`].join(''),
    );
  return `container:${key}=${hidden}`;
}

/**
 * Returns a copy of a response with the credentials in container labels hidden. The original stays unchanged, because
 * filters and rules need the real labels.
 */
export function withoutLabelCredentials<T>(response: T): T {
  const hide = (_key: string, value: unknown): unknown =>
    typeof value === 'string' ? labelWithoutCredentials(value) : value;
  return JSON.parse(JSON.stringify(response, hide)) as T;
}
