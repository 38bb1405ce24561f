/** Measures ADD and DEL of CNI with a published port, compared with the reference plugins `bridge` and `portmap`. */
import { peer, RELAY } from '../test/index.ts';
import { compare, type Comparison, paired } from './paired.ts';
import type { RatioRow, Report } from './report.ts';
import { NETWORKS, type Testbed } from './testbed.ts';

const publishing = (hostPort: number): object => ({
  portMappings: [{ hostPort, containerPort: 80, protocol: 'tcp' }],
});
const runtimeConfig = publishing(18_080);

/** Runs a plugin, and prints the microseconds that it takes before its output. */
export const TIMED =
  'from=${EPOCHREALTIME/[.,]/}; output=$("$0") || exit; echo $((${EPOCHREALTIME/[.,]/} - from)) "$output"';

interface Plugin {
  path: string;
  config: object;
}

function weirPlugin(runtime: object): Plugin[] {
  return [{ path: RELAY, config: { type: 'weir', labelSource: 'args', runtimeConfig: runtime } }];
}

export async function cniAdd({ host }: Testbed, rounds: number): Promise<Report> {
  const folder = `${peer('containernetworking-plugins')}/usr/lib/cni`;
  const ipam = {
    type: 'host-local',
    subnet: '10.88.0.0/24',
    dataDir: `${host.machine.folder}/cni`,
    routes: [{ dst: '0.0.0.0/0' }],
  };
  const bridge: Plugin[] = [
    { path: `${folder}/bridge`, config: { type: 'bridge', isGateway: true, ipMasq: true, ipam } },
    { path: `${folder}/portmap`, config: { type: 'portmap', runtimeConfig } },
  ];
  let [count, prevResult]: [number, unknown] = [0, undefined];
  const call = async (command: string, plugins: Plugin[], container = `c${count}`): Promise<number> => {
    const env = {
      CNI_COMMAND: command,
      CNI_CONTAINERID: container,
      CNI_NETNS: `/run/netns/${container}`,
      CNI_IFNAME: 'eth0',
      CNI_PATH: folder,
    };
    let ms = 0;
    for (const { path, config } of plugins) {
      const input = JSON.stringify({ cniVersion: '1.0.0', name: NETWORKS.weir, ...config, prevResult });
      const [time, ...words] = (await host.run(['bash', '-c', TIMED, path], { env, input })).split(' ');
      if (command === 'ADD') prevResult = JSON.parse(words.join(' '));
      ms += Number(time) / 1000;
    }
    return ms;
  };
  const del = { bridge: [] as number[], again: [] as number[], weir: [] as number[] };
  const once = async (name: keyof typeof del, plugins: Plugin[]): Promise<number> => {
    [count, prevResult] = [count + 1, undefined];
    await host.run(['ip', 'netns', 'add', `c${count}`]);
    const ms = await call('ADD', plugins);
    del[name].push(await call('DEL', plugins.toReversed()));
    await host.run(['ip', 'netns', 'delete', `c${count}`]);
    return ms;
  };
  const sides = {
    bridge: () => once('bridge', bridge),
    weir: () => once('weir', weirPlugin(runtimeConfig)),
    again: () => once('again', bridge),
  };
  // The host's first port also changes weir's rules in the FORWARD chain, so it is measured apart from further ones.
  const first = await paired(rounds, sides);
  const lasting = weirPlugin(publishing(18_081));
  prevResult = undefined;
  await host.run(['ip', 'netns', 'add', 'lasting']);
  await call('ADD', lasting, 'lasting');
  const further = await paired(rounds, sides);
  await call('DEL', lasting, 'lasting');
  await host.run(['ip', 'netns', 'delete', 'lasting']);
  for (const times of Object.values(del)) times.splice(0, times.length - rounds); // keeps the rounds of `further`
  return {
    title: 'CNI',
    sides: ['bridge and portmap', 'weir'],
    ratios: [
      row({ what: "ADD with the host's first port", bar: { atMost: 1 } }, first),
      row({ what: 'ADD with a further port', bar: { atMost: 1 } }, further),
      row({ what: 'DEL' }, del),
    ],
  };
}

function row(what: Omit<Comparison, 'unit'>, times: Record<keyof typeof NETWORKS, number[]>): RatioRow {
  return compare({ ...what, unit: 'ms' }, times.weir, { base: times.bridge, again: times.again });
}
