/** librdkafka's mock cluster as a Kafka broker in a container. */
import { join } from 'node:path';
import { CHECKOUT, type LabHost } from './host.ts';
import { run } from './run.ts';

/** A shell command that runs the broker on port 9092 of the container's IPv4 address. */
export const MOCK_BROKER =
  'export BROKER_ADDRESS=$(tail -n 1 /etc/hosts | cut -f 1 | sed s/::ffff://); sleep 1d | LD_PRELOAD=/bin/kafka-mock.so kcat -P -b unused -t unused -X test.mock.num.brokers=1';

/** Imports an image with kcat, in which `MOCK_BROKER` runs. */
export async function importKafkaImage(host: LabHost, name: string): Promise<void> {
  const library = join(host.machine.folder, 'kafka-mock.so');
  await run(['gcc', '-shared', '-fPIC', '-o', library, join(CHECKOUT, 'test/lab/kafka-mock.c')]);
  await host.image(name, ['kcat', library]);
}
