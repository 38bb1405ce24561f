import assert from 'node:assert/strict';
import { test } from 'node:test';
import { labelledSecrets } from '../../policy/index.ts';
import { checkSecretsLabel, usableSecrets } from './label.ts';
import type { Secret } from './secret.ts';

function bound(name: string, pattern: string, header = 'Authorization'): Secret {
  return { name, value: 'v', names: [pattern], header: { name: header, template: '{}' } };
}

function use(...all: Secret[]): Secret[] {
  const require = (name: string): Secret => all.find((secret) => secret.name === name)!;
  return usableSecrets(
    all.map(({ name }) => name),
    { require },
  );
}

test('the label is a list with commas or lines, and may be empty', () => {
  for (const text of ['a,shop/b', ' a, shop/b, a,', '- a\r\n# comment\r\n- shop/b\r\n'])
    assert.deepEqual(labelledSecrets({ 'weir.secrets': text }), ['a', 'shop/b']);
  checkSecretsLabel({ 'weir.secrets': '' });
});

test('an item that is no name is refused without quoting it', () => {
  assert.throws(() => checkSecretsLabel({ 'weir.secrets': 'a, b=sk-value' }), {
    message: 'label weir.secrets, entry 2: not the name of a secret',
  });
});

test('a secret without a header cannot be used by the label', () => {
  assert.throws(() => use({ name: 'a', value: 'v', names: ['a.example'] }), /a has no header/);
});

test('two secrets conflict only if they set the same header for the same name', () => {
  const first = bound('a', 'api.example.com');
  for (const pattern of ['api.example.com', '*.example.com', '**.example.com'])
    assert.throws(() => use(first, bound('b', pattern, 'authorization')), /a and b both set Authorization/);
  assert.equal(use(first, bound('b', 'www.example.com'), bound('c', 'api.example.com', 'X-Org')).length, 3);
});

test('secrets with the same header conflict unless their ports differ or their paths cannot overlap', () => {
  for (const [one, other, conflicts] of [
    ['*.example.com', 'a.example.com', true],
    ['a.example.com', 'a.example.com:5000', false],
    ['a.example.com/v1/.*', 'a.example.com', true],
    ['a.example.com', 'a.example.com/v1/.*', true],
    ['a.example.com/v1/.*', 'a.example.com/v1/users', true],
    ['a.example.com/v1/.*', 'a.example.com/v2/.*', false],
  ] as const) {
    const { header } = bound('b', other);
    const bindings = [['b.example.org'], ['c.example.org', other]].map((names) => ({
      names,
      header: header!,
    }));
    const both = (): Secret[] => use(bound('a', one), { ...bound('b', other), bindings });
    if (conflicts) assert.throws(both, { code: 'SECRET_UNUSABLE' }, `${one} ${other}`);
    else assert.equal(both().length, 2);
  }
});
