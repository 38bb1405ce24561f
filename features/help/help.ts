/**
 * Runs `weir help`. A word is a command, a page of the manual, an error code or a drop reason, in this order. So
 * `weir help protect` shows the options of the command, and then names the pages `guides/protect` and
 * `reference/protect`.
 */
import { basename, dirname, join } from 'node:path';
import type { Command } from 'commander';
import { CommandError, type Io, usage } from '../../base/command/index.ts';
// past the index: it would load the log
import { editDistance } from '../../base/core/edit-distance.ts';
import {
  type Excerpt,
  FOLDERS,
  listAnchors,
  listCodes,
  listPages,
  lookUp,
  type Page,
  pagesListing,
  pagesNamed,
  shortName,
  titleOf,
} from './manual.ts';
import { page } from './pager.ts';
import { render } from './render.ts';

const TOPICS = 'topics';
const MAX_SUGGESTIONS = 3;
/** The pages for the commands that have none of their own name. */
export const COMMAND_PAGES: Readonly<Record<string, readonly string[]>> = {
  agent: ['settings', 'systemd'],
  ca: ['tls'],
  cleanup: ['install'],
  completion: ['reference/help'],
  config: ['settings'],
  cut: ['ps'],
  firewall: ['host-firewall'],
  fqdn: ['egress', 'dns'],
  network: ['docker'],
  preset: ['presets'],
  report: ['guides/sandbox'],
  review: ['protect'],
  run: ['sandbox'],
  sandbox: ['coding-agents'],
  schema: ['reference/help'],
  secret: ['https', 'secrets'],
  service: ['ports', 'services'],
  status: ['troubleshooting'],
  top: ['observe', 'history'],
  ui: ['page'],
};

/** Shows the help for the arguments of `weir help`. Throws a usage error if there is none. */
export function showHelp(program: Command, io: Io, words: string[]): void {
  const [topic = ''] = words;
  const commands = program.commands.map((command) => command.name());
  if (commands.includes(topic)) {
    findCommand(program, words).outputHelp();
    return io.out(pointer('In the manual', (COMMAND_PAGES[topic] ?? [topic]).flatMap(pagesNamed), commands));
  }
  if (listPages().length === 0)
    throw new CommandError('the manual is missing in this installation', { hint: 'install weir again' });
  if (words.length > 1)
    throw usage('weir help shows one topic', 'write a section as in weir help firewalls#ufw');
  if (topic === TOPICS) return page(io, () => topicList(commands));
  const excerpts = lookUp(topic);
  if (excerpts.length === 0) throw notFound(topic, commands);
  const others = pointer('See also', pagesNamed(topic).slice(1), commands);
  page(io, (width, isStyled) => {
    const text = ({ page: from, blocks }: Excerpt): string =>
      render(blocks, { width, isStyled, linkTarget: (href) => linkTarget(href, from, commands) });
    return excerpts.map(text).join('\n') + others;
  });
}

/** Follows the words as far as they name subcommands. */
function findCommand(parent: Command, [word, ...rest]: string[]): Command {
  const command = parent.commands.find((each) => each.name() === word);
  return command === undefined ? parent : findCommand(command, rest);
}

function pointer(label: string, pages: Page[], commands: string[]): string {
  const lines = pages.map((each) => `weir help ${shortName(each, commands)}`);
  return lines.length === 0 ? '' : `\n${label}: ${lines.join(', ')}\n`;
}

function linkTarget(href: string, from: Page, commands: string[]): string | undefined {
  if (/^[a-z]+:/.test(href)) return href;
  const [file = '', anchor] = href.split('#');
  const path = file === '' ? from.path : join(dirname(from.path), file);
  const target = listPages().find((each) => each.path === path);
  if (target === undefined) return `${path} in weir's source`;
  return `weir help ${shortName(target, commands)}${anchor === undefined ? '' : `#${anchor}`}`;
}

function topicList(commands: string[]): string {
  const width = Math.max(...listPages().map((each) => shortName(each, commands).length));
  const sections = Object.entries(FOLDERS).map(([folder, heading]) => {
    const pages = listPages().filter(({ name }) => name === folder + basename(name));
    const lines = pages.map((each) => `  ${shortName(each, commands).padEnd(width)}  ${titleOf(each)}\n`);
    return `${heading}:\n${lines.join('')}\n`;
  });
  return `${sections.join('')}Run weir help TOPIC, weir help TOPIC#SECTION or weir help ERROR_CODE.\n`;
}

/** Returns the names of the pages. After a `#` it returns the sections of that page, and after a capital the codes. */
export function topicWords(start: string): string[] {
  const [name = '', anchor] = start.split('#');
  if (anchor !== undefined)
    return pagesNamed(name)
      .flatMap(listAnchors)
      .map((each) => `${name}#${each}`);
  if (/^[A-Z]/.test(start)) return listCodes();
  return [TOPICS, ...listPages().flatMap((each) => (start === '' ? [] : [each.name])), ...shortNames()];
}

function shortNames(): string[] {
  return listPages().map(({ name }) => basename(name));
}

function notFound(topic: string, commands: string[]): CommandError {
  const [name = '', anchor = ''] = topic.split('#');
  if (pagesNamed(name).length > 0) {
    const near = similar(anchor, pagesNamed(name).flatMap(listAnchors)).map((each) => `${name}#${each}`);
    const whole = `weir help ${pagesNamed(name)[0]?.name} shows the whole page`;
    return usage(`the page ${name} has no section "${anchor}"`, question(near) + whole);
  }
  const pages = name.includes('/') ? listPages().map((each) => each.name) : shortNames();
  const lists = pagesListing(name).map((each) => shortName(each, commands));
  const near = [...new Set([...similar(name, [TOPICS, ...commands, ...pages, ...listCodes()]), ...lists])];
  return usage(
    `"${name}" is not a command, a page or an error code`,
    `${question(near.length > 0 ? near : sectionsNamed(name, commands))}weir help ${TOPICS} lists the pages`,
  );
}

function question(names: string[]): string {
  return names.length === 0 ? '' : `did you mean ${names.slice(0, MAX_SUGGESTIONS).join(' or ')}? `;
}

/** Returns the names that differ from `text` by a few letters or contain it, the most similar first. */
function similar(text: string, names: string[]): string[] {
  const wanted = text.toLowerCase();
  const maxEdits = wanted.length > 4 ? 2 : 1;
  return [...new Set(names)]
    .map((name) => ({ name, edits: editDistance(wanted, name.toLowerCase()) }))
    .filter(
      ({ name, edits }) => edits <= maxEdits || (wanted.length > 3 && name.toLowerCase().includes(wanted)),
    )
    .toSorted((a, b) => a.edits - b.edits)
    .map(({ name }) => name);
}

/** Returns the sections whose heading has this word, such as `firewalls#ufw` for `ufw`. */
function sectionsNamed(word: string, commands: string[]): string[] {
  return listPages().flatMap((each) =>
    listAnchors(each)
      .filter((anchor) => `-${anchor}-`.includes(`-${word.toLowerCase()}-`))
      .map((anchor) => `${shortName(each, commands)}#${anchor}`),
  );
}
