import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import type { HeaderMatch } from '../../../policy/index.ts';
import type { Slot } from '../engine.ts';
import { idleProcess } from '../../../base/process/process.test-support.ts';
import { ChangedNames, ReadPosition } from './haproxy.ts';
import type { PemFile } from './pem.ts';
import { SavedTlsSetup, type TlsNeeds } from './tls-setup.ts';

const pem = (name: string): PemFile => ({ name, text: '' });
const origin = (name: string) => ({ name, authority: pem(`${name}.pem`) });
const NONE: TlsNeeds = { lists: [], certificates: [], origins: [], spareOrigins: [] };
const SOME: TlsNeeds = {
  ...NONE,
  certificates: [pem('c.pem')],
  origins: [{ ...origin('o'), client: pem('k.pem') }],
  spareOrigins: [origin('spare')],
};

test('the setup of TLS changes only for a further list, certificate or origin', () => {
  const cases: [Partial<TlsNeeds>, boolean][] = [
    [NONE, false],
    [
      { lists: [1, 2, 3, 4], origins: [origin('spare'), ...SOME.origins], spareOrigins: [origin('new')] },
      false,
    ],
    [{ lists: [1, 2, 3, 4, 5] }, true],
    [{ certificates: [pem('c.pem'), pem('new.pem')] }, true],
    [{ origins: [origin('spare'), origin('new')] }, true],
  ];
  for (const [needs, isChanged] of cases) {
    const setup = new SavedTlsSetup(join(temporaryFolder(), 'new'));
    assert.deepEqual([setup.cover(SOME), setup.cover({ ...SOME, ...needs })], [true, isChanged]);
  }
});

test('the next agent continues with the setup of TLS only if its process runs and all its files exist', async (context) => {
  const folder = temporaryFolder();
  const { kill, ended } = idleProcess(context, folder);
  const files = ['c.pem', 'o.pem', 'k.pem', 'spare.pem'].map((name) => join(folder, 'work', name));
  const isKept = (missing?: string): boolean => {
    const first = new SavedTlsSetup(folder);
    first.cover(SOME);
    mkdirSync(join(folder, 'work'), { recursive: true });
    for (const file of files) writeFileSync(file, '');
    if (missing !== undefined) rmSync(missing);
    const next = new SavedTlsSetup(folder);
    return !next.cover(NONE) && JSON.stringify(next.current) === JSON.stringify(first.current);
  };
  assert.deepEqual([isKept(), ...files.map((file) => isKept(file))], [true, false, false, false, false]);
  kill();
  await ended;
  assert.equal(isKept(), false);
});

function slotWith(...headerMatches: HeaderMatch[]): Slot[] {
  const filter = { kind: 'http' as const, layers: [[{ rule: 1, match: { headerMatches } }]] };
  return [{ number: 1, kind: 'http', ingress: { filter, isAudited: false } }];
}

test('only a further header that a rule or a secret changes needs a new process, and the next agent has it too', () => {
  const folder = join(temporaryFolder(), 'new');
  const names = new ChangedNames(folder);
  const usual = names.all;
  const changing = (name: string): HeaderMatch => ({ name, value: '', mismatch: 'ADD' });
  assert.equal(
    names.add(slotWith({ name: 'X-A' }, { name: 'X-B', mismatch: 'LOG' }, changing('Cookie'))),
    false,
  );
  assert.equal(names.add(slotWith(changing('X-C'))), true);
  assert.equal(names.add(slotWith(changing('X-C')), ['X-D']), true);
  assert.equal(names.add(slotWith(changing('X-D'))), false);
  assert.deepEqual(new ChangedNames(folder).all, [...usual, 'x-c', 'x-d']);
});

test('the next agent reads the log from the position that was saved, or from the start if that is damaged', () => {
  const folder = temporaryFolder();
  new ReadPosition(join(folder, 'no process has started')).save();
  Object.assign(new ReadPosition(folder), { time: 1234 }).save();
  assert.equal(new ReadPosition(folder).time, 1234);
  writeFileSync(join(folder, 'read-until'), '\0');
  assert.equal(new ReadPosition(folder).time, 0);
});
