/**
 * Measures the median round-trip time of one byte over TCP, with client and server on one CPU, and the minimum of the
 * bare kernel.
 */
import { Bare } from './bare.ts';
import { compare, pairedClosely } from './paired.ts';
import type { Report } from './report.ts';
import { onEachNetwork, SHORT_MS } from './testbed.ts';
import type { Testbed } from './testbed.ts';

const CPU = '1';
const PORT = '7000';
const NS_PER_US = 1000;

export async function roundTrip(testbed: Testbed, rounds: number): Promise<Report> {
  const server = ['traffic', 'echo', CPU, PORT];
  const addresses = await onEachNetwork(async (network, name) => {
    await testbed.start(`client-${name}`, network, ['sleep', '1d']);
    return testbed.start(`server-${name}`, network, server);
  });
  const veth = await Bare.start(testbed, 'veth', server);
  const redirect = await Bare.start(testbed, 'redirect', server);
  const median = async (client: string, address: string): Promise<number> => {
    const { p50 } = await testbed.measure<{ p50: number }>(client, 'rr', CPU, address, PORT, SHORT_MS);
    return p50 / NS_PER_US;
  };
  const results = await pairedClosely(rounds, {
    bridge: () => median('client-bridge', addresses.bridge),
    weir: () => median('client-weir', addresses.weir),
    again: () => median('client-again', addresses.again),
    veth: () => median(veth.client, veth.address),
    redirect: () => median(redirect.client, redirect.address),
    redirectAgain: () => median(redirect.client, redirect.address),
  });
  const against = { base: results.bridge, again: results.again };
  const bare = { base: results.redirect, again: results.redirectAgain };
  return {
    title: testbed.titled('TCP round trip of one byte, both ends on one CPU'),
    ratios: [
      compare({ what: 'median round trip', unit: 'µs' }, results.weir, against),
      compare({ what: 'weir / bare redirect_peer', unit: 'µs', bar: { atMost: 1.03 } }, results.weir, bare),
      compare({ what: 'for comparison: a bare veth pair', unit: 'µs' }, results.veth, against),
      compare({ what: 'for comparison: a bare redirect_peer', unit: 'µs' }, results.redirect, against),
    ],
  };
}
