import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { Lexer } from 'marked';
import { installedPath } from '../../base/core/index.ts';
import { longTest } from '../../base/core/long.test-support.ts';
import { COMMAND_PAGES } from './help.ts';
import { listCodes, listPages, lookUp, wholePage, pagesNamed } from './manual.ts';
import { type Layout, render } from './render.ts';

const LAYOUT: Layout = { width: 30, isStyled: false, linkTarget: (href) => href };
const TABLE = '| name | use |\n| - | - |\n';

for (const [what, markdown, text] of [
  [
    'wraps a paragraph, but not inside code',
    'Run the one command `weir status` <now> & \\*wait.',
    'Run the one command\n`weir status` <now> & *wait.',
  ],
  [
    'indents the further lines of an item',
    '1. one two three four five six seven\n2. **eight**',
    '1. one two three four five six\n   seven\n2. eight',
  ],
  ['keeps a long line of code', `\`\`\`sh\n${'a '.repeat(20)}b\n\`\`\``, `    ${'a '.repeat(20)}b`],
  ['follows a link with its target, and omits comments', '<!-- c -->\n\n[a](b)', 'a (b)'],
  ['aligns a table that fits', `${TABLE}| a | b |`, 'name   use\n----   ---\na      b'],
  [
    'gives each row of a wide table a paragraph',
    `${TABLE}| a | one two three four five six |\n| b | |`,
    'name: a\n    use: one two three four\n      five six\n\nname: b',
  ],
] as const)
  test(`the layout ${what}`, () => assert.equal(render(Lexer.lex(markdown), LAYOUT), `${text}\n`));

test('the files of a package include each page and the schemas', () => {
  const options = { cwd: installedPath('.'), encoding: 'utf8' } as const;
  const files = execFileSync(process.execPath, ['scripts/package.d/runtime-files'], options).split('\n');
  const wanted = [
    ...listPages().map(({ path }) => path),
    'docs/schemas/policy.json',
    'docs/schemas/settings.json',
  ];
  assert.ok(wanted.length > 60);
  assert.deepEqual(
    wanted.filter((path) => !files.includes(path)),
    [],
  );
});

longTest('the layout of each page has all words of its text in their order', () => {
  for (const page of listPages()) {
    const { blocks } = wholePage(page);
    const shown: string[] = render(blocks, { ...LAYOUT, width: 80 }).match(/\w+/g) ?? [];
    const source = blocks.map(({ raw }) => raw).join('');
    // Numbers of lists are counted anew, and the layout repeats the names of columns.
    const prose = source.replaceAll(/\]\([^)\s]*\)|<!--.*-->|^ *```.*|^ *\d+\. |^\|.*\n\| :?-.*/gm, ' ');
    let at = 0;
    for (const word of prose.match(/\b[a-z]+\b/g) ?? []) {
      at = shown.indexOf(word, at) + 1;
      assert.ok(at > 0, `${page.path} lacks "${word}"`);
    }
  }
});

longTest('each error code and drop reason has its explanation', () => {
  assert.ok(listCodes().length > 200);
  for (const code of listCodes()) assert.match(lookUp(code)[0]?.page.name ?? code, /errors|drop-reasons/);
});

test('each page that is listed for a command exists', () => {
  for (const name of Object.values(COMMAND_PAGES).flat()) assert.notDeepEqual(pagesNamed(name), [], name);
});
