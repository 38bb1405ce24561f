/** Checks the policy files and labels in the examples of docs/reference, as `weir policy validate` does for a user. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { parse } from 'yaml';
import { withCommands } from '../../base/command/fake-agent.test-support.ts';
import { addPolicy } from '../../network/cli.ts';
import { addValidate } from './cli.ts';

const FOLDER = new URL('../../../docs/reference/', import.meta.url);
/** These pages are written from messages and comments of the code, which also quote wrong labels. */
const GENERATED = new Set(['cli.md', 'drop-reasons.md', 'errors.md', 'limits.md']);

const { runWeir } = withCommands(addPolicy, addValidate);

const withLabels = (labels: unknown): string => JSON.stringify({ services: { example: { labels } } });

/** Completes a YAML example to a file. Returns none for an example without rules, such as settings or a recipe. */
function filesOfBlock(block: string): string[] {
  const value = parse(block) as Record<string, unknown> & { metadata?: { annotations?: unknown } };
  if ('projects' in value) return []; // a file of weir protect, which has its own test
  if (Array.isArray(value) || 'services' in value || 'networks' in value) return [block];
  if ('labels' in value) return [withLabels(value['labels'])];
  if ('metadata' in value) return [withLabels(value.metadata?.annotations)];
  if (Object.keys(value).some((key) => key.startsWith('weir.'))) return [withLabels(value)];
  // An incomplete rule is passed on, so that it fails instead of going unchecked.
  return /\b(ingress|egress|toPorts|headerMatches)\b/.test(block) ? [block] : [];
}

/** Returns a file for each YAML block, each `weir.egress=…` in the text, and each `-l weir.…` in a command. */
function examplesOf(page: string): string[] {
  const blocks = [...page.matchAll(/^```yaml\n([^]*?)^```/gm)].flatMap(([, block = '']) =>
    filesOfBlock(block),
  );
  const labels = [
    ...page.matchAll(/`(weir\.(?:ingress|egress|service|secrets|sources))=([^`…]+)`/g),
    ...page.matchAll(/ (?:-l|--label) (weir\.[\w-]+)=(\S+)/g),
  ].filter(([, , value = '']) => !/^[A-Z]{3}/.test(value)); // a placeholder, such as NAME:PORT
  return [...blocks, ...labels.map(([, key = '', value]) => withLabels({ [key]: value }))];
}

/** Validates the examples of these pages in one run. Returns the command's output if it has an error or a warning. */
async function faultOf(pages: Record<string, string>): Promise<string | undefined> {
  const folder = temporaryFolder();
  for (const [name, page] of Object.entries(pages))
    for (const [index, file] of examplesOf(page).entries())
      writeFileSync(join(folder, `${name}-${index + 1}.yaml`), file);
  const { code, out, err } = await runWeir(['policy', 'validate', folder, '--preset-dir', folder], {
    env: { WEIR_SOCK: join(folder, 'none.sock') },
  });
  return code === 0 && !out.includes('warning:') ? undefined : out + err;
}

test('the policy files and labels in docs/reference are valid, and cause no warning', async () => {
  const names = readdirSync(FOLDER).filter((name) => name.endsWith('.md') && !GENERATED.has(name));
  const pages = Object.fromEntries(names.map((name) => [name, readFileSync(new URL(name, FOLDER), 'utf8')]));
  assert.ok(Object.values(pages).flatMap(examplesOf).length >= 40, 'the examples are no longer found');
  assert.equal(await faultOf(pages), undefined);
});

for (const page of [
  '```yaml\n- endpointSelector: {}\n  ingres: []\n```',
  '```yaml\nlabels: { weir.egress: db:99999 }\n```',
  '```yaml\ntoPorts: []\n```',
  'Write `weir.egress=db:99999`.',
  'docker run -l weir.egres=db nginx',
])
  test(`a wrong example is reported with its page: ${JSON.stringify(page)}`, async () => {
    assert.match((await faultOf({ good: '`weir.egress=db`', bad: page })) ?? '', /bad-1\.yaml/);
  });
