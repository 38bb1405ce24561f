// docs/reference/cli.md, from the --help texts of all commands.
import { pages, sentence } from '../help-pages.js';
import { plain } from './markdown.js';

const SETTINGS_NOTE = 'Its other options are the [settings](settings.md).';

function list(terms) {
  return terms
    .map(([term, text]) => `- \`${term}\`${text === '' ? '' : `: ${plain(text.trim())}`}`)
    .join('\n');
}

function section({ words, usage, paragraphs, terms, groups }) {
  const isAgent = words[0] === 'agent';
  return [
    `### weir ${words.join(' ')}`,
    [`\`${usage}\`:`, ...paragraphs.map((text) => plain(sentence(text)))].join(' '),
    ...(isAgent
      ? [list(terms.filter(([term]) => term.startsWith('--config '))), SETTINGS_NOTE]
      : [list(terms)]),
    ...groups.flatMap(([heading, options]) => [`${heading}:`, list(options)]),
  ];
}

export const blocks = pages.flatMap(section);
