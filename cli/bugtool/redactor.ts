/**
 * Hides secrets in what `weir bugtool` has collected. In doubt, it hides too much.
 *
 * A secret in a label or a rule can also appear where nothing marks it as one, such as in a log line. So there are two
 * passes. `data` walks the JSON data, hides values by the field that they are in, and remembers them. `text` then hides
 * the remembered values in all text, and everything that matches a known format of credentials.
 *
 * For example, `data` turns the label `db.password=hunter42` into `db.password=[hidden]`, and `text` then also replaces
 * `hunter42` in the agent's log.
 */

const HIDDEN = '[hidden]';
const WORDS =
  'passw|passphrase|pass\\b|pwd|secret|token|credential|auth|key|cookie|session|private|salt|dsn|signature|webhook';
const SECRET_NAME = new RegExp(`${WORDS}|(?:\\b|_)(?:pass|pw)(?:\\b|_)`, 'i');
/** Fields of the API whose names only look like those of secrets. */
const PLAIN_FIELDS = new Set(['key', 'apiKey']);
/** Fields with labels, as a list of "KEY=VALUE" or as an object. */
const LABEL_FIELDS = /labels$|^selector$/i;
const QUERY = /(\/[^\s?"]{0,2000}\?)[^\s"]+/g;

const PATTERNS: [RegExp, string][] = [
  [/-----BEGIN [A-Z ]*PRIVATE KEY-----[^]*?(?:-----END [A-Z ]*-----|$)/g, HIDDEN],
  // tokens of weir, Swarm and well-known services, JSON web tokens, and hashes of passwords
  [
    /\b(?:weir(?:mesh)?1-|SWMTKN-|gh[pousr]_|github_pat_|glpat-|xox[a-z]-|sk[-_]|AKIA|eyJ)[\w.-]{12,}/g,
    HIDDEN,
  ],
  [/\$(?:apr1|2[aby]|[156y]|argon2\w*)\$[^\s"]+/g, HIDDEN],
  // the URL of a webhook that was written to the settings by mistake
  [/(notify[-_\w]{0,20}['"]?[:=][-\s'"[\w]{0,40}:\/\/).+/gi, `$1${HIDDEN}`],
  // credentials in URLs, and in addresses of proxies without a scheme
  [/(upstream[-_]proxy\b['"]?[:=] *(?:['"]?\w+:\/\/)?).{1,500}@/gi, `$1${HIDDEN}@`],
  [/(:\/\/)[^\s"]{1,500}@/g, `$1${HIDDEN}@`],
  [/(^|[\s"=,])[\w.%-]{1,100}:(?!\/\/)[^\s"=]{1,200}@(?!sha256:)/g, `$1${HIDDEN}@`],
  [QUERY, `$1${HIDDEN}`],
  [/\b(Bearer|Basic) [\w.~+/=-]{8,}/g, `$1 ${HIDDEN}`],
  [new RegExp(`((?:${WORDS})[\\w.-]{0,100}": ?")(?:[^"\\\\]|\\\\.)+`, 'gi'), `$1${HIDDEN}`],
  [new RegExp(`((?:${WORDS})[\\w.-]{0,100}(?:=|: ))(?:"[^"\\n]*"|'[^'\\n]*'|[^\\s"]+)`, 'gi'), `$1${HIDDEN}`],
];

/** Whether a value has a long run of letters and digits, as generated secrets do. */
function looksRandom(value: string): boolean {
  const runs = value.match(/[A-Za-z0-9+]{16,}|[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/g) ?? [];
  return runs.some((run) => /\d/.test(run) || /[a-z][A-Z].*[a-z][A-Z].*[a-z][A-Z]/.test(run));
}

/** Hides the secrets of one report. Pass all data to `data` first, so that `text` knows the values that it has found. */
export class Redactor {
  readonly #found = new Set<string>();
  #pattern: RegExp | undefined;

  /** Returns a copy of JSON data in which secret values are hidden. It recognizes them by their field or label key. */
  data(value: unknown, field = ''): unknown {
    if (Array.isArray(value)) return value.map((item) => this.data(item, field));
    if (typeof value === 'string') return this.#string(value, field);
    if (typeof value !== 'object' || value === null) return value;
    return Object.fromEntries(
      Object.entries(value).map(([name, item]) => [name, this.#member(value, field, name, item)]),
    );
  }

  /** Hides the values that `data` has remembered, and everything that looks like a credential. */
  text(text: string): string {
    this.#pattern ??= anyOf(this.#found);
    return PATTERNS.reduce(
      (rest, [pattern, replacement]) => rest.replace(pattern, replacement),
      text.replace(this.#pattern, HIDDEN),
    );
  }

  /** Formats the result of `data`, and applies `text` to its strings. */
  json(value: unknown, indent?: number): string {
    const known = new Map<string, string>(); // flows repeat their labels
    const replace = (_: string, item: unknown): unknown => {
      if (typeof item !== 'string') return item;
      if (!known.has(item)) known.set(item, this.text(item));
      return known.get(item);
    };
    return JSON.stringify(value, replace, indent);
  }

  /**
   * Redacts the property `name` of `parent`, whose value is `item`. `field` is the name under which `parent` itself is
   * stored.
   */
  #member(parent: object, field: string, name: string, item: unknown): unknown {
    // a selector's expression, as in { key: 'password', values: ['hunter42'] }
    if (name === 'values' && Array.isArray(item) && 'key' in parent)
      return item.map((value) => this.#labelValue(String(parent.key), String(value)));
    if (typeof item !== 'string') return this.data(item, name);
    if (field === 'headerMatches') return name === 'name' ? item : this.#hide(item);
    if (LABEL_FIELDS.test(field)) return this.#labelValue(name, item);
    return SECRET_NAME.test(name) && !PLAIN_FIELDS.has(name) ? this.#hide(item) : this.#string(item, name);
  }

  #string(text: string, field: string): string {
    if (field === 'headers')
      return text.replace(/^(:?[^:\s]*)[:\s]+(.+)$/s, (_, name, value) => `${name}: ${this.#hide(value)}`);
    if (field === 'path') return text.replace(/\?.+/s, `?${HIDDEN}`);
    if (!LABEL_FIELDS.test(field)) return text;
    return text.replace(/^([^=]*)=(.+)$/s, (_, key, value) => `${key}=${this.#labelValue(key, value)}`);
  }

  #labelValue(key: string, value: string): string {
    return SECRET_NAME.test(key) || looksRandom(value) ? this.#hide(value) : value;
  }

  #hide(value: string): string {
    // A short value or a plain word, such as "frontend", is hidden only here. It is not remembered for other text.
    if (value.length >= 6 && !/^[a-z]{1,11}$/.test(value)) this.#found.add(value);
    this.#pattern = undefined;
    return value === '' ? '' : HIDDEN;
  }
}

/** Returns a pattern for any of the texts. The longest come first, so that a text that contains another is hidden whole. */
function anyOf(texts: ReadonlySet<string>): RegExp {
  const escaped = [...texts]
    .toSorted((a, b) => b.length - a.length)
    .map((text) => text.slice(0, 2000).replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'));
  return new RegExp(escaped.join('|') || '(?!)', 'g');
}
