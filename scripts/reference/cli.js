// docs/reference/cli.md, from the --help texts of all commands.
import { pages, sentence } from './help-pages.js';
import { plain } from './markdown.js';

const SETTINGS_NOTE = 'Its other options are the [settings](settings.md).';
/** An option is described only once if this many commands have it with the same text. */
const MIN_SHARED = 4;

const item = ([term, text]) => `- \`${term}\`${text === '' ? '' : `: ${plain(text.trim())}`}`;
const isOption = ([term]) => term.startsWith('-');

const options = pages.flatMap(({ terms }) => terms.filter(isOption).map(item));
const shared = new Set(
  options.filter((line) => options.filter((each) => each === line).length >= MIN_SHARED),
);
const isShared = (term) => shared.has(item(term));
const ownOptions = ({ terms }) => terms.filter((term) => isOption(term) && !isShared(term)).map(item);

function usageOf({ usage, terms }) {
  const flags = terms.filter(isShared).map(([term]) => ` [${term.split(/[, ]/)[0]}]`);
  return usage.replace(' [options]', flags.join(''));
}

/** Lists the arguments and options of a command. Several that the previous command has too are not repeated. */
function listOf(page, previous) {
  if (page.words[0] === 'agent')
    return [item(page.terms.find(([term]) => term.startsWith('--config '))), SETTINGS_NOTE];
  const own = ownOptions(page);
  const isRepeated = own.length > 1 && previous !== undefined && own.join() === ownOptions(previous).join();
  const lines = isRepeated ? [`- the options of \`weir ${previous.words.join(' ')}\``] : own;
  return [[...page.terms.filter((term) => !isOption(term)).map(item), ...lines].join('\n')];
}

function section(page, index) {
  const { words, paragraphs, groups } = page;
  const previous = pages[index - 1];
  return [
    ...(words[0] === previous?.words[0] ? [] : [`### ${words[0]}`]),
    [`**\`${usageOf(page)}\`**:`, ...paragraphs.map((text) => plain(sentence(text)))].join(' '),
    ...listOf(page, previous),
    ...groups.flatMap(([heading, terms]) => [`${heading}:`, terms.map(item).join('\n')]),
  ];
}

export const blocks = [
  'Each command is followed by its own options. It has these shared ones where its line names them:',
  [...shared].join('\n'),
  ...pages.flatMap(section),
];
