/** Opens subsystems as the agent does, with stand-ins for the kernel, the container runtime and the timers. */
// past the index: the stand-in for the datapath has its real list of problems
import type { TestContext } from 'node:test';
import { Listeners, silentLog, type Subsystem, type Task, type TaskOptions } from '../../base/core/index.ts';
import type { SubsystemDefinition } from '../../base/feature/index.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { restoring } from '../datapath/policy/enforcement.test-support.ts';
import { HostProblems } from '../datapath/uplink/host-problems.ts';
import { containerOf, FakeDatapath, fakeHost, FakeMembership } from '../endpoint/host.test-support.ts';
import { Extensions } from '../extensions.ts';
import { guestsSubsystem, policyLabelsSubsystem } from './declared-rules.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { enforcementSubsystem } from './enforcement.ts';
import { policySubsystem } from './policy.ts';

/** `inputs` need to have only what the test makes the subsystem use. */
export async function openSubsystem<Provided>(
  definition: SubsystemDefinition<Provided>,
  inputs: object,
): Promise<Subsystem & Provided> {
  return definition.open({ log: silentLog, ...inputs } as never);
}

/** Runs tasks only when the test asks for it. */
export class ManualSupervisor {
  readonly tasks = new Set<TaskOptions>();
  wakeUps = 0;

  start(task: TaskOptions): Task {
    this.tasks.add(task);
    return { wake: () => void this.wakeUps++, stop: async () => void this.tasks.delete(task) };
  }

  async runAll(): Promise<void> {
    for (const task of this.tasks) await task.run(new AbortController().signal, () => {});
  }
}

/** Has the real enforcement of policy. The device of an endpoint has the last byte of its address as its number. */
function standInDatapath(rig: ReturnType<typeof restoring>, steps: string[], serviceAddresses: string[]) {
  const fake = new FakeDatapath();
  const list = () =>
    Array.from(fake.specs.values(), ({ key, ipv4 = '' }) => ({
      ...{ key, ifindex: Number(ipv4.split('.')[3]), addresses: [ipv4] },
      owner: fake.owners.get(key),
    }));
  const activate = fake.activateEndpoint.bind(fake);
  fake.activateEndpoint = (key, owner) => {
    rig.enforcement.addIdentity(owner.identity, owner.labels);
    return activate(key, owner);
  };
  return Object.assign(fake, {
    ...{ enforcement: rig.enforcement, policyMap: rig.policyMap },
    object: { maps: rig.fake.maps },
    restoreEndpoints: (restore: () => Promise<void>) => (steps.push('restore endpoints'), restore()),
    ...{ onLinkChange: new Listeners(), onRemoving: new Listeners(), onActivated: new Listeners() },
    ipcache: { onHost: new Listeners(), sources: { host: [] as string[], floating: [] as string[] } },
    floating: { onChange: new Listeners() },
    balancer: {
      onAddresses: new Listeners(),
      list: () => serviceAddresses.map((each) => ({ addresses: [each] })),
    },
    ...{ problems: new HostProblems(silentLog), repairs: { add() {} }, localSegments: true },
    endpoints: {
      list,
      get: (key: string) => list().find((each) => each.key === key),
      withIdentity: (identities: readonly number[]) =>
        list().filter(({ owner }) => owner !== undefined && identities.includes(owner.identity)),
    },
    commit: async () => (steps.push('commit'), rig.enforcement.commit()),
  });
}

/** Every container has this name from `--add-host`. */
const FIXED = { name: 'git.example', address: '10.210.0.99' };

/**
 * Opens the subsystems from the rules in labels to the enforcement, on a host with the network app. With `hasService`, a
 * stored service has the address of `FIXED`.
 */
export async function openNode(
  t: TestContext,
  store = memoryStore(),
  extensions = new Extensions(),
  hasService = false,
) {
  const host = fakeHost();
  await host.network('app');
  await host.networks.setName('app', 'app');
  const [steps, warnings, visited] = [[] as string[], [] as string[], [] as string[]];
  const log = { ...silentLog, warn: (message: string) => void warnings.push(message) };
  const config = { policyLabels: 'on', cloudMetadata: 'allow', labels: '!build' };
  const serviceAddresses: string[] = [];
  const openServices = async (): Promise<void> => {
    steps.push('open services');
    if (hasService) serviceAddresses.push(FIXED.address);
    datapath.balancer.onAddresses.emit();
  };
  const services = Object.assign(new FakeMembership(), { open: openServices });
  const runtime = {
    namespaceOf: (sandbox: string): undefined => void visited.push(sandbox),
    aliasesOf: () => [],
    privateNamesOf: () => ({ links: [], hosts: [FIXED] }),
  };
  const inputs = { config, log, store, extensions, services, runtime, ipam: { assign() {} } };
  const supervisor = new ManualSupervisor();
  Object.assign(inputs, { networks: host.networks, identities: host.identities, supervisor });
  const opened: Subsystem[] = [];
  const open = async <Provided>(definition: SubsystemDefinition<Provided>): Promise<Provided> => {
    const subsystem = await openSubsystem(definition, inputs);
    opened.push(subsystem);
    Object.assign(inputs, subsystem, { config });
    return subsystem;
  };
  const { policyLabels } = await open(policyLabelsSubsystem);
  const rig = restoring(t, { declaredRules: (labels) => policyLabels.rulesOf(labels) });
  const datapath = standInDatapath(rig, steps, serviceAddresses);
  const checksumGuard = { has: () => true, guard: () => steps.push('guard checksums') };
  Object.assign(inputs, { datapath, checksumGuard });
  const { guests } = await open(guestsSubsystem);
  const { policy, revisions } = await open(policySubsystem);
  const { endpoints } = await open(endpointsSubsystem);
  await open(enforcementSubsystem);
  for (const step of ['restore', 'serve'] as const) for (const subsystem of opened) await subsystem[step]?.();
  return {
    ...{ store, rig, datapath, policyLabels, guests, policy, revisions, endpoints, services },
    ...{ steps, warnings, visited, supervisor, serviceAddresses },
    /** Starts a container. Its name is also the key of its endpoint and its sandbox. */
    async run(name: string, labels: Record<string, string> = {}): Promise<void> {
      const ids = { networkId: 'app', endpointId: name };
      const addresses = { ipv4: `10.210.0.${endpoints.list().length + 2}`, onLink: '10.210.0.0/24' };
      await endpoints.create({ ...ids, addresses });
      await endpoints.join({ ...ids, sandbox: name, container: containerOf(name, { labels }) });
    },
    labelsOf: (name: string) => datapath.owners.get(name)?.labels,
  };
}
