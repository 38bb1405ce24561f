/** Tests that the host's firewall applies to containers. host-stack.long.test.ts has more kinds of rules. */
import { HOST, ROUTER, SIDES, StackLab, WORLD } from './host-stack-lab.ts';
import { USER_CHAIN } from './host.ts';

const stack = new StackLab('stack');

stack.lab.test('a ban in DOCKER-USER and a kill switch stop only what they name', async (_, context) => {
  await stack.configure(
    context,
    `iptables -I ${USER_CHAIN} -s ${ROUTER[4]} -p tcp --dport 7 -j REJECT`,
    'iptables -I FORWARD -o eth0 ! -d 192.168.77.0/24 -j REJECT',
  );
  for (const { name, port } of SIDES) {
    await stack.sees(HOST[4], name, ROUTER[4]);
    await stack.sees('', name, WORLD[4]);
    await stack.sees(ROUTER[4], stack.router, HOST[4], port, 'udp');
    await stack.sees('', stack.router, HOST[4], port);
  }
});
