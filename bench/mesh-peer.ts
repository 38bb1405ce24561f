/**
 * mesh-peer TOKEN CONTAINERS: a simulated cluster, which connects to a real host. Each of its hosts has a link, but answers no
 * probes. It prints a line after each step, and waits for a line of input: links, then records, then changes.
 */
// past the index: only the agent's side of the protocol is in features/mesh/index.ts
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { createInterface } from 'node:readline';
import { Link, MESH_PORTS } from '../cluster/index.ts';
import { JOIN_MS, JOIN_VERSION } from '../features/mesh/joining.ts';
import { type Caller, dial } from '../features/mesh/link.ts';
import { messageFields } from '../features/mesh/member.ts';
import { type Change, CONTAINER, HOST } from '../features/mesh/records.ts';
import { BEAT_MS, Session } from '../features/mesh/session.ts';
import { decodeToken } from '../features/mesh/token.ts';
import { CHANGES_PER_SECOND, NETWORK, PER_HOST, PER_IDENTITY } from './mesh-scale.ts';

const SELF = { name: 'us', cidr: '10.222.0.0/16' };
const ADDRESSES = 60_000;

const token = decodeToken(process.argv[2] ?? '');
const count = Number(process.argv[3]);
const hosts = Array.from({ length: Math.max(1, count / PER_HOST) }, (_, number) => `host${number}`);

function addressOf(start: string, number: number): string {
  return `${start}.${Math.floor(number / 250)}.${(number % 250) + 2}`;
}

function keyOf(number: number): string {
  return CONTAINER + addressOf('10.222', number % ADDRESSES);
}

/** Consecutive containers have one identity, so changes also add and remove identities. */
function containerOf(number: number): Change {
  const app = Math.floor(number / PER_IDENTITY);
  const record = {
    node: hosts[number % hosts.length],
    name: `shop-app${app}-${number}`,
    aliases: [`app${app}`],
    network: NETWORK,
    identity: 256 + app,
    labels: [
      'container:com.docker.compose.project=shop',
      `container:com.docker.compose.service=app${app}`,
      `weir:network=${NETWORK}`,
    ],
  };
  return [keyOf(number), record];
}

async function open(caller: Caller, secret: string): Promise<Link> {
  const link = await dial({ address: token.addresses[0] ?? '', port: MESH_PORTS.tcp }, caller, secret);
  assert.ok(link instanceof Link, 'the host accepts no link');
  return link;
}

/** Returns the secret of both clusters. */
async function join(): Promise<string> {
  const link = await open({ kind: 'token', name: token.id }, token.secret);
  link.send({ version: JOIN_VERSION, ...SELF, addresses: [] });
  const { value } = await link.messages(JOIN_MS).next();
  const { secret } = messageFields(value);
  assert.ok(typeof secret === 'string', JSON.stringify(value));
  link.send({ isStored: true });
  link.end();
  return secret;
}

const input = createInterface(process.stdin)[Symbol.asyncIterator]();
async function reach(step: string): Promise<void> {
  console.log(step);
  if ((await input.next()).done === true) process.exit(0);
}

const secret = await join();

const ofHosts = hosts.map((name, number): Change => {
  const publicKey = randomBytes(32).toString('base64');
  return [HOST + name, { address: addressOf('198.19', number), publicKey, session: 'first' }];
});
let oldest = 0;
/** Not before all links are open, or else the host would dial the hosts that have none yet. */
let isServing = false;
const sessions: Session[] = [];

for (const node of hosts) {
  const session = new Session(await open({ kind: 'peer', name: SELF.name }, secret), {
    beat: () => ({ node }),
    snapshot: () =>
      isServing
        ? [...ofHosts, ...Array.from({ length: count }, (_, at) => containerOf(oldest + at))]
        : undefined,
    onBeat: () => {},
    onDelivery: () => {},
    onFarewell: async () => {},
  });
  sessions.push(session);

  // real hosts do not share a tick
  setTimeout(() => setInterval(() => session.beat(), BEAT_MS), Math.random() * BEAT_MS);
}
await reach('linked');

isServing = true;
await reach('serving');

setInterval(() => {
  const changes: Change[] = [containerOf(oldest + count), [keyOf(oldest++)]];
  for (const session of sessions) for (const change of changes) session.publish([change]);
}, 1000 / CHANGES_PER_SECOND);
await reach('changing');
