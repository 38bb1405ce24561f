// docs/reference/errors.md, from the comment of one function that throws each code:
//
//   /** @error CODE WHAT IT MEANS, AND WHAT TO DO */
//
// Links start in docs/reference. It fails if a code has no such tag or two, or if nothing throws that of a tag.
import { files, read, unwrap } from './sources.js';

const TAG = /@error (\w+) ([^]*?)(?=@error |@limit |\*\/)/g;
/** The first argument of an error class, `new UserError('POLICY_INVALID', …`, or a constant named CODE. */
const THROWN = /\b\w*(?:Error|[cC]ode)\w*(?:\(|:|\s*=)\s*'([A-Z][A-Z0-9_]{2,})'/g;

const sources = files.filter(
  (path) => /(?<!\.(test|test-support|gen))\.ts$/.test(path) && !/^(test|bench)\//.test(path),
);
const texts = new Map(sources.map((path) => [path, read(path)]));
const explanations = new Map();
const all = [...texts.values()].join('');
for (const [path, text] of texts)
  for (const [, code, explanation] of text.matchAll(TAG)) {
    if (explanations.has(code)) throw new Error(`${path}: ${code} has a second @error`);
    if (!all.includes(`'${code}'`)) throw new Error(`${path}: no code throws ${code}`);
    explanations.set(code, unwrap(explanation));
  }
for (const [path, text] of texts)
  for (const [, code] of text.matchAll(THROWN))
    if (!explanations.has(code))
      throw new Error(`${path}: ${code} needs an @error: see scripts/reference/errors.js`);

export const blocks = [...explanations.keys()]
  .toSorted((a, b) => (a < b ? -1 : 1))
  .flatMap((code) => [`## ${code}`, explanations.get(code)]);
