/** Tests that containers keep their addresses. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sized } from '../base/core/long.test-support.ts';
import type { AddressClaims, AddressOwner } from './address-claims.ts';
import { setUp, DUAL, gateway, next, pool, pool6, take } from './ipam.test-support.ts';
import type { TestIpam } from './ipam.test-support.ts';

const owner = (id: string, name = id): AddressOwner => ({ id, name });

/** Simulates Docker. `start` and `stop` send dockerd's requests for a container. */
class Docker {
  readonly existing = new Set<string>();
  readonly configured = new Set<string>();
  #claimant: AddressOwner | undefined;
  at!: TestIpam;
  poolId = '';

  claims = (): Promise<AddressClaims | undefined> => {
    const { existing, configured } = this;
    return Promise.resolve({ ...(this.#claimant && { claimant: this.#claimant }), existing, configured });
  };

  async start(container: AddressOwner, { isFound = true } = {}): Promise<string> {
    this.existing.add(container.id);
    this.#claimant = isFound ? container : undefined;
    const address = (await next(this.at.ipam, this.poolId)).split('/')[0]!;
    this.at.ipam.assign(address, container);
    return address;
  }

  stop(...addresses: string[]): Promise<unknown> {
    return Promise.all(addresses.map((address) => this.at.ipam.releaseAddress(this.poolId, address)));
  }

  async run(...names: string[]): Promise<string[]> {
    const given = [];
    for (const name of names) given.push(await this.start(owner(name)));
    return given;
  }
}

async function setUpDocker(subnet = ''): Promise<{ docker: Docker; at: TestIpam & AsyncDisposable }> {
  const docker = new Docker();
  const at = await setUp({ claims: docker.claims });
  docker.at = at;
  docker.poolId = (await pool(at.ipam, subnet)).id;
  await gateway(at.ipam, docker.poolId);
  return { docker, at };
}

test('containers get their addresses back in any order of start, also after a restart of weir', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const [a, b, c] = await docker.run('a', 'b', 'c');
  await docker.stop(a!, b!, c!);
  assert.equal(await docker.start(owner('c')), c);
  await at.restart();
  assert.equal(await docker.start(owner('b')), b);
  assert.equal(await docker.start(owner('a')), a);
});

test('a container that replaces another one with the same name gets its address', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const old = await docker.start(owner('old', 'shop_web_1'));
  await docker.stop(old);
  docker.existing.delete('old');
  assert.equal(await docker.start(owner('new', 'shop_web_1')), old);
});

test('a stopped container that was renamed keeps its address when another one gets its name', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const old = await docker.start(owner('old', 'web'));
  await docker.stop(old);
  assert.notEqual(await docker.start(owner('new', 'web')), old);
  assert.equal(await docker.start(owner('old', 'web-old')), old);
});

test('a container does not get its previous address back if another one is configured with it', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const former = await docker.start(owner('a'));
  await docker.stop(former);
  docker.configured.add(former);
  assert.notEqual(await docker.start(owner('a')), former);
});

test('uses the last name of a container to find its replacement', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const address = await docker.start(owner('a', 'first'));
  at.ipam.assign(address, owner('a', 'second'));
  await docker.stop(address);
  docker.existing.delete('a');
  assert.notEqual(await docker.start(owner('b', 'first')), address);
  assert.equal(await docker.start(owner('c', 'second')), address);
});

test('the assigned container gets the address back, not the one determined at the request', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const address = await docker.start(owner('determined'));
  at.ipam.assign(address, owner('assigned'));
  await docker.stop(address);
  assert.notEqual(await docker.start(owner('determined')), address);
  assert.equal(await docker.start(owner('assigned')), address);
});

test('uses addresses of existing containers only if no other address is free', async () => {
  const { docker, at } = await setUpDocker('10.77.0.0/29');
  await using _ = at;
  const [gone, a, b] = await docker.run('gone', 'a', 'b');
  await docker.stop(a!, b!, gone!);
  docker.existing.delete('gone');
  docker.configured.add('10.77.0.5');
  assert.deepEqual(await docker.run('c'), ['10.77.0.6'], 'a new address');
  assert.deepEqual(await docker.run('d'), [gone], 'the address of a removed container');
  assert.deepEqual(await docker.run('e'), [a], 'the address that was released first');
  assert.equal(await docker.start(owner('b')), b, 'its previous address');
  assert.deepEqual(await docker.run('f'), ['10.77.0.5'], 'a configured address');
});

test('a network gets another subnet before it uses the address of a stopped container', async () => {
  const docker = new Docker();
  await using at = await setUp({
    claims: docker.claims,
    clusters: [{ cidr: '10.210.0.0/26', subnetLength: 29 }],
  });
  docker.at = at;
  docker.poolId = (await pool(at.ipam)).id;
  const all = await docker.run('a', 'b', 'c', 'd', 'e', 'f');
  await docker.stop(...all);
  assert.equal((await docker.run('g'))[0], '10.210.0.17');
  assert.deepEqual(await docker.run('a'), [all[0]]);
});

test('reuses no quarantined address while the state of Docker is unknown', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const [a] = await docker.run('a');
  await docker.stop(a!);
  await at.restart({ claims: () => Promise.resolve(undefined) });
  assert.notEqual(await next(at.ipam, docker.poolId), `${a}/24`);
});

test('returns the last container of an address and the time of its release', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const [a] = await docker.run('a');
  assert.equal(at.ipam.lastOwner(a!), undefined, 'it is in use');
  await docker.stop(a!);
  await at.restart();
  assert.deepEqual(at.ipam.lastOwner(a!), { id: 'a', name: 'a', freedAt: at.clock.time });
  assert.equal(at.ipam.lastOwner('10.210.1.99'), undefined);
  assert.equal(at.ipam.lastOwner('192.0.2.1'), undefined);
});

test('starting a container writes its address once', async () => {
  const { docker, at } = await setUpDocker();
  await using _ = at;
  const { put } = at.store;
  let writes = 0;
  at.store.put = (...args) => (writes++, put.apply(at.store, args));
  await docker.run('a');
  assert.equal(writes, 1);
});

test('an IPv6 subnet reuses addresses, so that the number of quarantined ones is limited', async () => {
  const docker = new Docker();
  await using at = await setUp({ ...DUAL, claims: docker.claims });
  docker.at = at;
  docker.poolId = (await pool6(at.ipam)).id;
  // Addresses without an owner fill the quarantine faster.
  const unowned = sized(1000, 0);
  await take(at.ipam, docker.poolId, unowned);
  await docker.stop(...at.ipam.addresses().map(({ address }) => address));
  for (let n = unowned; n < 1100; n++) {
    const [address] = await docker.run(`c${n}`);
    await docker.stop(address!);
    docker.existing.delete(`c${n}`);
  }
  assert.ok((await at.store.list('ipam/addresses/')).length <= 1025);
});

test("passes on the container's name if Docker sends it", async () => {
  const named: (string | undefined)[] = [];
  await using at = await setUp({
    claims: (_subnet, containerName) => Promise.resolve(void named.push(containerName)),
  });
  const { id: poolId } = await pool(at.ipam);
  await at.ipam.requestAddress({ poolId, address: '', isGateway: false, containerName: 'web' });
  await at.ipam.requestAddress({ poolId, address: '', isGateway: false });
  assert.deepEqual(named, ['web', undefined]);
});
