/**
 * Hosts that several test files share, because their start costs more than most tests. test/suites.ts lists the files of a
 * scene, which run one after the other in one process. Each file finds running agents and the lab's image, and brings its own networks,
 * containers and neighbours. It must leave the agents running as it has found them; the rest is removed here.
 */
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi, setPolicy, statusOf } from './api.ts';
import { ClusterLab, SEGMENTS } from './cluster-lab.ts';
import { importLabImage, remove } from './containers.ts';
import { type HostOptions, LabHost } from './host.ts';
import { isLong, type Lab, testsOn } from './lab-test.ts';
import { until } from './run.ts';

interface Stage extends AsyncDisposable {
  hosts: LabHost[];
}

async function oneHost(options: HostOptions): Promise<Stage> {
  const host = await LabHost.start(options);
  return { hosts: [host], [Symbol.asyncDispose]: () => host[Symbol.asyncDispose]() };
}

/** An older dockerd starts itself three times for each container, which is a fifth of the CPU time of a scene. */
const prefersNewDockerd = !isLong;

const SCENES = {
  'one host': () => oneHost({ name: 'one' }),
  'dual stack': () => oneHost({ name: 'dual', dockerdFlags: ['--live-restore'], prefersNewDockerd }),
  l7: () => oneHost({ name: 'l7', prefersNewDockerd }),
  restarts: () => oneHost({ name: 'restarts' }),
  cluster: () => ClusterLab.startWith(['first', 'second'], { addresses: SEGMENTS[4], prefersNewDockerd }),
};

/** Deletes the devices that a file has added to a host with this list of devices. */
const UNPLUG = `
  for device in $(ls /proc/sys/net/ipv4/conf); do
    case " $* " in *" $device "*) continue ;; esac
    case $device in weir*) ;; *) ip link delete "$device" ;; esac
  done`;

let stage: Stage | undefined;
let opened: keyof typeof SCENES | undefined;

async function open(name: keyof typeof SCENES): Promise<Stage> {
  assert.equal(name, (opened ??= name), 'test/suites.ts has this file in the suite of another scene');
  if (stage !== undefined) return stage;
  stage = await SCENES[name]();
  if (stage instanceof ClusterLab) await stage.prepare();
  else for (const host of stage.hosts) await Promise.all([importLabImage(host), host.agent()]);
  return stage;
}

/** Notes the state of a host, and returns a function that restores it. */
async function mark(host: LabHost): Promise<() => Promise<void>> {
  const devices = (await host.run(['ls', '/proc/sys/net/ipv4/conf'])).split('\n');
  const resolvConf = await host.run(['cat', '/etc/resolv.conf']);
  return async () => {
    host.endHelpers();
    await setPolicy(host, []);
    // a network of the cluster stays while another host uses it
    await eventually(async () => {
      await host.callDocker('/networks/prune', 'POST');
      assert.deepEqual(await callApi(host, '/v1/networks'), []);
    });
    await host.run(['sh', '-ec', UNPLUG, 'sh', ...devices]);
    await host.setResolvConf(`${resolvConf}\n`);
  };
}

/** Defines the tests of a file on the first host of a scene. After a failure, the next file gets new hosts. */
export function scene(name: keyof typeof SCENES, prepare?: (host: LabHost) => Promise<void>): Lab {
  let restores: (() => Promise<void>)[] = [];
  let isIntact = false;
  before(async () => {
    const { hosts } = await open(name);
    restores = await Promise.all(hosts.map(mark));
    await prepare?.(hosts[0]!);
    isIntact = true;
  });
  after(async () => {
    let isKept = false;
    try {
      if (!isIntact || process.env['WEIR_TEST_MORE_FILES'] !== 'yes') return;
      await Promise.all(stage!.hosts.map((host) => remove(host)));
      await Promise.all(restores.map((restore) => restore()));
      isKept = true;
    } finally {
      if (!isKept) {
        await stage?.[Symbol.asyncDispose]();
        stage = undefined;
      }
    }
  });
  return testsOn(
    () => stage?.hosts[0],
    () => (isIntact = false),
  );
}

/** Returns the hosts of the scene `cluster`, once it has started. */
export function sharedCluster(): ClusterLab {
  assert.ok(stage instanceof ClusterLab);
  return stage;
}

/** Connects the host of a scene to a LAN, and waits until its agent uses it. */
export async function plugIn(host: LabHost, lan: NonNullable<HostOptions['lan']>): Promise<void> {
  await host.join(lan);
  await until('eth0 is an uplink', async () => {
    const { uplink } = (await statusOf(host)).components;
    return uplink?.message?.includes('eth0');
  });
}
