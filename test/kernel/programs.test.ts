import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { BpfObject } from '../../base/kernel/index.ts';

const ELF = new URL('../../bpf/datapath.bpf.o', import.meta.url);

test('the verifier accepts all programs of the datapath, also those that the agent loads at first use', () => {
  const object = BpfObject.load(readFileSync(ELF), { name: 'weir' });
  for (const name of ['from_container', 'from_l7', 'from_overlay', 'from_wireguard', 'from_tunnel'])
    assert.ok(object.program(name) >= 0, name);
  object.close();
});
