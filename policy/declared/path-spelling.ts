/**
 * Suggests a correction for the path in an HTTP rule of a label. That path is a regular expression, but users often
 * write globs or variables, which are valid there and match something else. For example, `/users/{id}` becomes
 * `/users/[^/]+`, and `/api/*` becomes `/api/.*`. The result appears in hints; the rule itself is not changed.
 */

const SEGMENT = '[^/]+';
/** Matches escapes and classes, whose contents are never corrected. */
const VERBATIM = /\\[pPx]\{\w+\}|\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]\\])*\]|\(\?P?<\w+>/g;
/** The placeholder for a match of `VERBATIM` during the replacements. No valid path contains this character. */
const HIDDEN = '\uE000';

const GLOB = 'the path is a regular expression, in which * repeats the character before it';
const VARIABLE = 'the path has no variables';
const QUERY = 'the path is a regular expression, in which ? makes the character before it optional';

/** The replacements apply in this order. */
const MISTAKES: readonly [found: RegExp, replacement: string, problem: string][] = [
  [/#[\w-]*$/g, '', 'a request has no #fragment'],
  [/(?<=[\w/}>])\?(?=[\w%.-]+=|\*$)/g, String.raw`\?`, QUERY],
  [/\$?\{(?:[+*]\w+|\w+(?:\*|\.\.\.|:path))\}|(?<=\/)\*[a-z]\w*$|(?<=\/):\w+\*$/gi, '.*', VARIABLE],
  [/(?<==)(?:\$?\{[a-z_][\w-]*\}|<[\w:-]+>|:[a-z_]\w*)/gi, '[^&]*', VARIABLE],
  [/\$?\{[a-z_][\w-]*\}|<[\w:-]+>|(?<=\/):[a-z_]\w*(?=$|[/\\.])/gi, SEGMENT, VARIABLE],
  [/\{([\w.-]+),([\w.-]*[a-z][\w.-]*)\}/gi, '($1|$2)', 'the path has no {a,b} lists'],
  [/\/\*\*\/\*\.(?=\w)/g, String.raw`/.*\.`, GLOB],
  [/\/\*\*\/(?!\*+$)/g, '/(.*/)?', GLOB],
  [/(?<=\/)(?:\*\*\/)?\*+$/g, '.*', GLOB],
  [/(?<=\/)\*(?=\/|\\\?)/g, SEGMENT, GLOB],
  [/(?<=[\w/-])\*\.(?=\w)/g, String.raw`[^/]*\.`, GLOB],
  [/(?<=[\w=?@-])\*+$/g, '.*', GLOB],
  [/(?<==)\*/g, '[^&]*', GLOB],
  [/(?<=[\w/@-])\*+/g, '[^/]*', GLOB],
];

/** Returns the corrected path, and why it differs. */
export function respellPath(path: string): { text: string; problems: string[] } {
  const verbatim = path.match(VERBATIM) ?? [];
  const problems = new Set<string>();
  let text = path.replace(VERBATIM, HIDDEN);
  for (const [found, replacement, problem] of MISTAKES) {
    const replaced = text.replace(found, replacement);
    if (replaced !== text) problems.add(problem);
    text = replaced;
  }
  return { text: text.replaceAll(HIDDEN, () => verbatim.shift() ?? ''), problems: [...problems] };
}
