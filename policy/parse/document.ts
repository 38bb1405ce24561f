/**
 * Turns the JSON or YAML text of a policy file into `Field`s (field.ts), the values that the other parsers of this
 * folder read. It reports syntax errors with their position and a hint, and refuses files that would exhaust the agent
 * by deep nesting or by aliases.
 */
import type { CST, Document, YAMLError } from 'yaml';
import { UserError, yaml } from '../../base/core/index.ts';
import { MAX_EXPANSION } from './aliases.ts';
import { Field, MAX_DEPTH, Source } from './field.ts';
import { VARIABLE, VARIABLE_HINT } from './mistakes.ts';
import { COMPOSE_TAGS, nodeOffset } from './view.ts';

/**
 * Parses a JSON text many times faster than `readDocuments`, but without positions for error messages. Returns
 * undefined if the text is not JSON, or if JSON.parse may have lost a part of it, such as the first of two duplicate
 * keys.
 */
export function readJson(text: string, file: string): Field | undefined {
  try {
    const node: unknown = JSON.parse(text);
    if (JSON.stringify(node) !== withoutWhitespace(text)) return undefined;
    return new Field({ source: new Source(file), node, path: '$', offset: 0, depth: 0 });
  } catch {
    return undefined;
  }
}

/** Removes the whitespace outside of strings from a JSON text. */
function withoutWhitespace(text: string): string {
  return text.replaceAll(/("(?:[^"\\]|\\.)*")|\s+/g, '$1');
}

/** Parses a JSON text or one or more YAML documents. Throws UserError POLICY_INVALID for syntax errors. */
export function readDocuments(written: string, file: string): Field[] {
  // The parser does not end a line at a single CR, so a comment would hide the rules after it.
  const text = written.replaceAll(/\r(?!\n)/g, '\n');
  const source = new Source(file);
  const documents = compose(text, source);
  for (const { errors, warnings, contents } of documents) {
    const [error] = [...errors, ...warnings.filter(({ pos }) => !COMPOSE_TAGS.includes(text.slice(...pos)))];
    if (error !== undefined)
      throw source.error(error.pos[0], '$', `${error.message}; ${syntaxHint(error, text)}`);
    source.aliases.add(contents);
  }
  if (source.aliases.excess !== undefined) {
    const problem = `its aliases stand for more than ${MAX_EXPANSION / 2 ** 20} MiB of text`;
    throw source.error(
      nodeOffset(source.aliases.excess) ?? 0,
      '$',
      `${problem}; use fewer aliases of aliases`,
    );
  }
  // Ignores empty documents, which templates often create.
  const present = documents.filter(({ contents }) => !(yaml().isScalar(contents) && contents.source === ''));
  if (present.length === 0) throw source.error(0, '$', 'is empty; write [] for no rules');
  return present.map(({ contents }) => new Field({ source, node: contents, path: '$', offset: 0, depth: 0 }));
}

function syntaxHint({ code, pos: [at] }: YAMLError, text: string): string {
  const line = text.slice(text.lastIndexOf('\n', at - 1) + 1).split('\n', 1)[0] ?? '';
  if (VARIABLE.test(line) || /^[ \t]*\{\{/m.test(text)) return VARIABLE_HINT;
  if (line.startsWith('```')) return 'remove the lines with ``` of Markdown';
  if (/^\s*\/[/*]/.test(line)) return 'start comments with #';
  if (line.includes('\u00a0')) return 'replace the no-break spaces in this line by spaces';
  if (code === 'TAB_AS_INDENT') return 'indent with spaces';
  return code === 'BAD_ALIAS' ? 'put a text that starts with * or & in quotes' : 'write JSON or YAML';
}

function compose(text: string, source: Source): Document.Parsed[] {
  const { Composer } = yaml();
  const composer = new Composer({ lineCounter: source.lines, uniqueKeys: false, logLevel: 'silent' });
  try {
    return [...composer.compose(tokens(text, source))];
  } catch (error) {
    if (error instanceof UserError) throw error;
    throw source.error(0, '$', `${String(error)}; write JSON or YAML`);
  }
}

/** Yields the tokens of the text. Throws if they are nested too deeply. */
function* tokens(text: string, source: Source): Generator<CST.Token, void> {
  const { Lexer, Parser } = yaml();
  const parser = new Parser(source.lines.addNewLine);
  const lexer = new Lexer();
  source.lines.addNewLine(0);
  for (const lexeme of lexer.lex(text)) {
    yield* parser.next(lexeme);
    if (parser.stack.length > MAX_DEPTH) {
      throw source.error(parser.offset, '$', 'is nested too deeply; a rule has at most eight levels');
    }
  }
  yield* parser.end();
}
