import assert from 'node:assert/strict';
import { test } from 'node:test';
import { treatName } from '../requests/server-name.ts';
import { Container } from '../resolve/container.test-support.ts';

const namesOfSecret = (): string[] => ['key.example', 'uploads.example'];

/** Returns what the proxy does with a name: it refuses it, lets it pass, or allows these methods. */
function treatment(egress: string, name: string, ...labels: string[]): string {
  const all = [`container:weir.egress=${egress}`, 'weir:secret=key', ...labels];
  const filter = new Container(all, { checksServerNames: true, namesOfSecret, sharesFilters: true }).filter(
    `${name}:443`,
  );
  assert.equal(filter?.kind, 'tls');
  const found = treatName(filter, name, namesOfSecret);
  if (found.action !== 'open') return found.action;
  const methods = found.filter.layers.flat().map(({ match }) => match.method ?? 'any');
  return [...(methods.length > 0 ? methods : ['any']), ...(found.filter.isLearning ? ['learning'] : [])].join(
    ' ',
  );
}

test('learning allows every public site, but adds nothing to the rules for the sites of a secret', () => {
  const names = ['key.example', 'uploads.example', 'other.example'];
  const treatments = (egress: string, ...labels: string[]): string[] =>
    names.map((name) => treatment(egress, name, ...labels));
  assert.deepEqual(treatments('key.example:443 GET, * learn', 'weir:inspect=all'), [
    'GET learning',
    'refuse',
    'any learning',
  ]);
  assert.deepEqual(treatments('key.example:443 GET, * learn'), ['GET learning', 'refuse', 'pass']);
  assert.equal(treatment('*:443 GET, * learn', 'key.example', 'weir:inspect=all'), 'GET learning');
  assert.equal(treatment('key.example:443 GET, *', 'key.example'), 'any');
});

test('learning reads the bodies of requests to a private address, and allows no more there', () => {
  assert.equal(treatment('git.lan:443 POST, * learn', 'git.lan', 'weir:inspect=all'), 'POST learning');
});
