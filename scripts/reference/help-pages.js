// Reads the --help texts of all commands, for the man page and docs/reference/cli.md. Run scripts/build first.
/* oxlint-disable no-restricted-imports -- reads the compiled files, which no index exports */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';

// The agent's help contains this machine's host name as a default. Replace it.
os.hostname = () => 'host name';
syncBuiltinESMExports();
const { createContext } = await import('../../dist/base/command/context.js');
const { createProgram, run } = await import('../../dist/cli/program.js');
const { loadConfig } = await import('../../dist/agent/config/config.js');

async function helpOf(words) {
  if (words[0] === 'agent') return loadConfig(['--help']).help;
  let text = '';
  await run([...words, '--help'], { out: (part) => (text += part), err: () => {}, env: {} });
  return text;
}

/** Splits a help text into usage, paragraphs and lists of [term, description]. */
function parse(help) {
  const page = { usage: '', paragraphs: [], lists: {} };
  for (const block of help.trim().split(/\n\n+/)) {
    const [first, ...lines] = block.split('\n');
    const heading = /^([A-Z].*):$/.exec(first)?.[1];
    if (first.startsWith('Usage: ')) page.usage = first.slice('Usage: '.length);
    else if (heading === undefined) page.paragraphs.push(block.replaceAll('\n', ' '));
    else page.lists[heading] = entries(lines);
  }
  return page;
}

/** Parses entries of the form "  term  description". Lines with more indentation continue the description. */
function entries(lines) {
  const found = [];
  for (const line of lines) {
    const [, term, text] = /^ {2}(\S.*?)(?: {2,}(.*))?$/.exec(line) ?? [];
    if (term === undefined) found.at(-1)[1] += ` ${line.trim()}`;
    else found.push([term, text ?? '']);
  }
  return found;
}

const isHelp = ([term]) => /^(help|-h, --help)\b/.test(term);

const USUAL_LISTS = new Set(['Arguments', 'Options', 'Global Options', 'Commands']);

/** Returns the pages of a command and of those below it. A command that only groups others has none. */
async function pagesOf(command, words) {
  const { usage, paragraphs, lists } = parse(await helpOf(words));
  const terms = [...(lists.Arguments ?? []), ...lists.Options.filter((item) => !isHelp(item))];
  const groups = Object.entries(lists).filter(([heading]) => !USUAL_LISTS.has(heading));
  // commander has no public way to tell whether a command has an action
  const own = command['_actionHandler'] === null ? [] : [{ words, usage, paragraphs, terms, groups }];
  const below = command
    .createHelp()
    .visibleCommands(command)
    .filter((each) => each.name() !== 'help');
  return [...own, ...(await Promise.all(below.map((each) => pagesOf(each, [...words, each.name()])))).flat()];
}

/** The help of `weir` itself. */
export const top = parse(await helpOf([]));

/**
 * A page for each command. `terms` are its arguments and options as [term, description], `groups` further lists of
 * options as [heading, terms].
 */
export const pages = await pagesOf(createProgram(createContext({ env: {} })), []);

export const sentence = (text) => text[0].toUpperCase() + text.slice(1) + (text.endsWith('.') ? '' : '.');
