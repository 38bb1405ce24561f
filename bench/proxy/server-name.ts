/** Compares the rule `weir.egress=NAME:443`, for which the proxy only reads the SNI, with the same HAProxy in TCP mode. */
import { until } from '../../test/index.ts';
import { compare, pairedClosely } from '../paired.ts';
import type { RatioRow, Report } from '../report.ts';
import type { Testbed } from '../testbed.ts';
import { haproxyCommand, inNetworkOf, rateOf } from './http-load.ts';
import { NAME, OUTSIDE, PATH, withSite } from './site.ts';

const LOADS = { requests: [], connections: ['-H', 'Connection: close'] };

export function serverName(testbed: Testbed, rounds: number): Promise<Report> {
  return withSite(testbed, async (site) => {
    const address = await site.start('plain');
    await site.start('free');
    await site.start('named', `weir.egress=${NAME}:443`);
    await site.start('addressed', `weir.egress=${OUTSIDE}:443`);
    const config = `listen all\n mode tcp\n bind :443\n server one ${OUTSIDE}:443`;
    const command = inNetworkOf(testbed, 'plain', ...haproxyCommand(testbed, 'plain', config));
    const proxy = testbed.host.machine.background(command);
    const ratios: RatioRow[] = [];
    for (const [what, flags] of Object.entries(LOADS)) {
      const from = (client: string, target: string) => (): Promise<number> =>
        rateOf(testbed, site.as(client), `https://${target}${PATH}`, flags);
      await until('the plain proxy works', () => from('free', address)().catch(() => undefined));
      const { named, addressed, ...against } = await pairedClosely(rounds, {
        base: from('free', address),
        named: from('named', NAME),
        again: from('free', address),
        addressed: from('addressed', OUTSIDE),
      });
      ratios.push(
        compare({ what: `${what} under a name`, unit: '/s', bar: { atLeast: 0.95 } }, named, against),
        compare({ what: `${what} under an address`, unit: '/s' }, addressed, against),
      );
    }
    proxy.kill();
    return { title: 'TLS under a rule on its name', sides: ['TCP proxy', 'weir'], ratios };
  });
}
