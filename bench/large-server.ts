/** A host with 200 containers, and 30 days of history in which each has ten servers. */
import { serviceOf, withHistory } from './history.ts';
import { NETWORKS, type Testbed } from './testbed.ts';

const CONTAINERS = 200;
const KNOCK = 'for port in 1 2 3 4 5; do timeout 0.3 bash -c "echo >/dev/udp/$0/$port"; done; true';

/** Has each container contact another one at five ports. Under enforced rules, that makes 1,000 entries of the review. */
export async function knock(testbed: Testbed, addresses: ReadonlyMap<string, string>): Promise<void> {
  const { host } = testbed;
  for (const [at, name] of [...addresses.keys()].entries())
    await host.run([
      'nsenter',
      '-t',
      testbed.pidOf(name),
      '--net',
      'sh',
      '-c',
      KNOCK,
      [...addresses.values()].at(at - 1)!,
    ]);
}

/** Runs `use` on such a host, with the address of each container by its name. `flags` are for the agent. */
export function withLargeServer<T>(
  testbed: Testbed,
  use: (addresses: ReadonlyMap<string, string>) => Promise<T>,
  flags: string[] = [],
): Promise<T> {
  const { host } = testbed;
  const run = async (): Promise<T> => {
    const addresses = new Map<string, string>();
    for (let number = 1; number <= CONTAINERS; number++) {
      const {
        subject,
        project = '',
        selector,
        networks: [network = NETWORKS.weir],
      } = serviceOf(number);
      if (number === 1 || project !== serviceOf(number - 1).project)
        await host.docker('network', 'create', '-d', 'weir', network);
      const labels = Object.entries(selector).map((pair) => pair.join('=').replace('container:', ''));
      addresses.set(subject, await testbed.start(subject, network, ['sleep', '86400'], labels));
    }
    const result = await use(addresses);
    await host.weir('protect', '--all', '--off', '--yes');
    await testbed.clear();
    const networks = Array.from({ length: CONTAINERS }, (_, at) => serviceOf(at + 1).networks).flat();
    await host.docker('network', 'rm', ...new Set(networks));
    return result;
  };
  return withHistory(testbed, 10 * CONTAINERS, run, flags);
}
