// Reads the --help texts of all commands, for the man page and docs/reference/cli.md. Run scripts/build first.
/* oxlint-disable no-restricted-imports -- reads the compiled files, which no index exports */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';

// The agent's help contains this machine's host name as a default. Replace it.
os.hostname = () => 'host name';
syncBuiltinESMExports();
const { run } = await import('../dist/cli/program.js');
const { loadConfig } = await import('../dist/agent/config/config.js');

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
    const heading = /^([A-Z][\w ]*):$/.exec(first)?.[1];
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

/** Returns the pages of the commands below `words` that have no subcommands themselves. */
async function pagesOf(words) {
  const { usage, paragraphs, lists } = parse(await helpOf(words));
  const below = (lists.Commands ?? []).filter((item) => !isHelp(item)).map(([term]) => term.split(/[ |]/)[0]);
  const terms = [...(lists.Arguments ?? []), ...lists.Options.filter((item) => !isHelp(item))];
  if (below.length === 0) return [{ words, usage, paragraphs, terms }];
  return (await Promise.all(below.map((name) => pagesOf([...words, name])))).flat();
}

/** The help of `weir` itself. */
export const top = parse(await helpOf([]));

/** A page for each command. `terms` are its arguments and options as [term, description]. */
export const pages = await pagesOf([]);

export const sentence = (text) => text[0].toUpperCase() + text.slice(1) + (text.endsWith('.') ? '' : '.');
