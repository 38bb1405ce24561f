import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
// past the index: only the trace needs the first
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { getsSecret, secretNames, secretPaths } from '../../policy/secret-target.ts';
import { changedSecret } from './change.ts';
import { BUILT_IN_RECIPES, readRecipe } from './recipe.ts';
import { headerValue, secretTexts } from './secret.ts';
import { Secrets } from './secrets.ts';

const folder = temporaryFolder();
const GITHUB = changedSecret('github', { names: ['@github'], value: 'token' }, undefined);

/** `call` is the name of a recipe with its arguments. */
function sent(call: string, url: string): string[] {
  const [recipe = '', ...values] = call.split(' ');
  const { hostname, pathname, search } = new URL(`https://${url}`);
  return readRecipe(recipe, [BUILT_IN_RECIPES], values)
    .bindings.filter(({ names }) => getsSecret(secretPaths(names, hostname), pathname + search))
    .map(
      ({ header }) =>
        `${header.name}: ${header.user === undefined ? headerValue(header, 'T') : `${header.user}:T`}`,
    );
}

test('each built-in recipe is valid, has no wildcard in a name, and sends its key in the scheme of the path', () => {
  const calls: Record<string, string[]> = { 'azure-openai': ['a'], bedrock: ['a'], vertex: ['a', 'b'] };
  for (const name of readdirSync(BUILT_IN_RECIPES).map((file) => file.replace('.yaml', '')))
    assert.doesNotMatch(secretNames(readRecipe(name, [BUILT_IN_RECIPES], calls[name]).names).join(), /\*/);
  const vertex = 'eu-aiplatform.googleapis.com/v1/projects';
  for (const [recipe, url, ...headers] of [
    ['github', 'api.github.com/user', 'Authorization: Bearer T'],
    ['github', 'github.com/a/b.git/info/refs?service=git-upload-pack', 'Authorization: x-access-token:T'],
    ['github', 'github.com/settings/tokens'],
    ['gitlab', 'gitlab.com/api/v4/projects/a%2Fb', 'PRIVATE-TOKEN: T'],
    ['gitlab', 'gitlab.com/a/b/c.git/git-receive-pack', 'Authorization: oauth2:T'],
    ['huggingface', 'huggingface.co/a/b/resolve/main/c.json', 'Authorization: Bearer T'],
    ['huggingface', 'huggingface.co/datasets/a/b/info/refs', 'Authorization: hf_user:T'],
    ['npm', 'registry.npmjs.org/@a%2fb', 'Authorization: Bearer T'],
    ['copilot', 'api.github.com/copilot_internal/user', 'Authorization: Bearer T'],
    ['copilot', 'api.github.com/user/repos'],
    ['copilot-api', 'api.githubcopilot.com/models', 'Authorization: Bearer T'],
    ['copilot-api', 'api.github.com/user'],
    [
      'bedrock eu-west-1',
      'bedrock-runtime.eu-west-1.amazonaws.com/model/a%3A0/invoke',
      'Authorization: Bearer T',
    ],
    ['bedrock eu-west-1', 'bedrock.eu-west-1.amazonaws.com/model-customization-jobs'],
    [
      'vertex acme eu',
      `${vertex}/acme/locations/eu/publishers/a/models/b:rawPredict`,
      'Authorization: Bearer T',
    ],
    ['vertex acme eu', `${vertex}/other/locations/eu/publishers/a/models/b:rawPredict`],
    ['vertex acme eu', `${vertex}/acme/locations/eu/customJobs`],
    [
      'vertex-key',
      'aiplatform.googleapis.com/v1beta1/publishers/a/models/b:countTokens',
      'x-goog-api-key: T',
    ],
    [
      'azure-openai acme',
      'acme.openai.azure.com/openai/v1/responses',
      'api-key: T',
      'Authorization: Bearer T',
    ],
    ['azure-openai acme', 'other.openai.azure.com/openai/v1/responses'],
  ])
    assert.deepEqual(sent(recipe!, url!), headers, url);
});

test("a user's recipe replaces the built-in one, however an editor has saved it", () => {
  const text = '# mine\nvariables: A\nsend:\n- for: a.example\n  basic: 007\n';
  for (const content of [
    text,
    `\ufeff${text.replaceAll('\n', '\r\n')}`,
    Buffer.from(`\ufeff${text}`, 'utf16le'),
  ]) {
    writeFileSync(join(folder, 'npm.yml'), content);
    const { names, header, variables } = readRecipe('npm', [folder, BUILT_IN_RECIPES]);
    assert.deepEqual([names, header.user, variables], [['a.example'], '007', ['A']]);
  }
});

test('a wrong recipe gets one line with its file', () => {
  for (const [text, message] of [
    ['send: [', /wrong\.yaml: [^\n]*line \d/],
    ['sent: []', /has the key "sent"/],
    ['send:\n- for: a.example', /entry 1 of send needs header, basic or query/],
    ['send:\n- for: "*.com"\n  basic: a', /sites of other owners/],
    ['send:\n- {for: a.example, basic: a}\n- {for: a.example/b, basic: b}', /each needs a path/],
  ] as const) {
    writeFileSync(join(folder, 'wrong.yaml'), text);
    assert.throws(() => readRecipe('wrong', [folder]), message);
  }
  assert.throws(() => readRecipe('../wrong', [folder]), /unknown recipe/);
});

test('a new value keeps the recipe, and other names or headers replace it only together', () => {
  assert.deepEqual(changedSecret('github', { value: 'next' }, GITHUB), { ...GITHUB, value: 'next' });
  assert.throws(() => changedSecret('github', { names: ['a.example'], value: 'v' }, GITHUB), /of a recipe/);
  assert.throws(
    () => changedSecret('github', { names: ['@github, a.example'], value: 'v' }, undefined),
    /its own names/,
  );
  const { bindings, variables } = changedSecret(
    'github',
    { names: ['a.example'], query: 'key', value: 'v' },
    GITHUB,
  );
  assert.deepEqual([bindings, variables], [undefined, undefined]);
  assert.ok(secretTexts(GITHUB).includes(btoa('x-access-token:token')));
});

test('reads a file of format 3', async () => {
  const header = { name: 'Authorization', template: 'Basic {}', user: 'me' };
  const bindings = [
    { names: ['a.example/git/.*'], header },
    { names: ['b.example'], header: { name: '?key', template: '{}' } },
  ];
  const secret = {
    names: ['a.example/git/.*', 'b.example'],
    header,
    bindings,
    variables: ['A'],
    value: 'v',
    setAt: '2026-12-29T00:00:00.000Z',
  };
  writeFileSync(join(folder, 'a.json'), JSON.stringify({ format: 3, secret }));
  assert.deepEqual((await Secrets.open(folder)).list(), [{ ...secret, name: 'a' }]);
});

test('each part of a recipe is checked', () => {
  const send = 'send:\n- {for: a.example, basic: a}';
  for (const [text, message] of [
    [`${send}\n#${'x'.repeat(16_384)}`, /larger than 16 KiB/],
    ['text', /the file must have the keys send, variables/],
    [`${send}\ntakes: ["<a>"]`, /takes must be a list of words/],
    ['send: text', /send must be a list/],
    ['send: [text]', /entry 1 of send must have the keys/],
    ['send:\n- {for: a.example, basic: [a]}', /basic in entry 1 of send must be one text/],
    ['send:\n- {for: [a.example, [b.example]], basic: a}', /for in entry 1 of send must be a text or a list/],
    [`${send}\nvariables: [A, "B C"]`, /variables must be a list of NAME/],
    ['send:\n- {for: a.example/b, basic: a}\n- {for: a.example, basic: b}', /each needs a path/],
  ] as const) {
    writeFileSync(join(folder, 'wrong.yaml'), text);
    assert.throws(() => readRecipe('wrong', [folder]), {
      code: 'SECRET_INVALID',
      message,
      hint: /github\.yaml$/,
    });
  }
  writeFileSync(join(folder, 'wrong.yaml'), 'send:\n- {for: "a.example:80", basic: a}');
  assert.throws(() => readRecipe('wrong', [folder]), {
    message: /wrong\.yaml: --for has port 80/,
    hint: /port for HTTPS/,
  });
});

test('items of a recipe may set one header for other names or ports, and other headers for one name', () => {
  const items = [
    'a.example, basic: a',
    'b.example, basic: a',
    '"a.example:5000", basic: a',
    'a.example, query: a',
  ];
  writeFileSync(join(folder, 'apart.yaml'), `send:\n${items.map((item) => `- {for: ${item}}\n`).join('')}`);
  writeFileSync(join(folder, 'notes'), '');
  const folders = [join(folder, 'missing'), join(folder, 'notes'), folder];
  assert.deepEqual(readRecipe('apart', folders).names, ['a.example', 'b.example', 'a.example:5000']);
  assert.throws(() => readRecipe('notes', folders), /unknown recipe/);
});

test('a header alone does not replace a recipe', () => {
  assert.throws(() => changedSecret('github', { basic: 'me', value: 'v' }, GITHUB), /of a recipe/);
});

test('the arguments of a recipe go into its names and variables, and a new value keeps them', () => {
  const secret = changedSecret('azure', { names: ['@azure-openai  Acme-1'], value: 'v' }, undefined);
  assert.deepEqual(secret.names, ['acme-1.openai.azure.com/openai/.*']);
  assert.ok(secret.variables?.includes('AZURE_OPENAI_ENDPOINT=https://acme-1.openai.azure.com'));
  assert.deepEqual(changedSecret('azure', { value: 'next' }, secret), { ...secret, value: 'next' });
});

test('an argument of a recipe cannot be missing, a pattern, or part of another domain', () => {
  const set = (call: string) => (): unknown => changedSecret('a', { names: [call], value: 'v' }, undefined);
  const hint = "write --for '@azure-openai RESOURCE'";
  for (const call of ['@azure-openai', '@azure-openai a b'])
    assert.throws(set(call), { code: 'SECRET_INVALID', message: /takes its resource$/, hint });
  for (const value of ['*', 'a*', 'a|b', 'other.example/', 'acme.openai.azure.com', '-a', 'a'.repeat(64)])
    assert.throws(set(`@azure-openai ${value}`), { message: /only letters, digits and hyphens$/, hint });
  for (const call of ['a.example @github', '@bedrock @github']) assert.throws(set(call), /its own names/);
});
