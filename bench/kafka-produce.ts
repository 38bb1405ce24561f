/** Compares the throughput of a producer through the Kafka proxy with that of the same route without it. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { BROKER, KafkaRig, PORT, slotOf } from '../test/kafka.test-support.ts';
import { paired } from './paired.ts';
import { median, ratios } from './spread.ts';

const ROUNDS = 9;
const MEGABYTES = 300;
const TARGET = 0.5;

await using rig = await KafkaRig.start();
const file = join(rig.folder, 'messages');
writeFileSync(file, `${'x'.repeat(999)}\n`.repeat(1000 * MEGABYTES));
await Promise.all([rig.startMock(), rig.engine.apply([slotOf([{ role: 'produce', topic: 'topic1' }])])]);

async function produce(): Promise<number> {
  const words = `kcat -P -b ${BROKER[4]}:${PORT} -t topic1 -p 0 -X batch.size=16384 -l`.split(' ');
  const start = performance.now();
  const { code, stderr } = await rig.attempt('client0', [...words, file]);
  if (code !== 0) throw new Error(`kcat: ${stderr}`);
  rig.records.length = 0;
  return (1000 * MEGABYTES) / (performance.now() - start);
}

async function produceDirectly(): Promise<number> {
  await rig.bypass(true);
  const speed = await produce();
  await rig.bypass(false);
  return speed;
}

const { direct, proxied } = await paired(
  ROUNDS,
  { direct: produceDirectly, proxied: produce },
  async () => {},
);
const all = ratios(proxied, direct);
const range = `${Math.min(...all).toFixed(2)} to ${Math.max(...all).toFixed(2)}`;
console.log(`direct ${median(direct).toFixed(0)} MB/s, through the proxy ${median(proxied).toFixed(0)} MB/s`);
console.log(`ratio ${median(all).toFixed(2)} (${range} in ${ROUNDS} rounds), target ${TARGET}`);
console.log(`memory of the proxy afterwards: ${(await rig.proxyMegabytes()).toFixed(0)} MB`);
if (median(all) < TARGET) process.exitCode = 1;
