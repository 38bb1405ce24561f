import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { planRequest, slotOf } from '../../features/l7/kafka.test-support.ts';
import { run } from '../lab/run.ts';
import { peer } from '../support/peers.ts';
import { BROKER, KafkaRig, PORT } from './kafka-rig.ts';

const inClone = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const jars = peer('kafka');
/** Java would wait for a DNS server, and the namespaces have none. */
const NO_DNS = '-Djdk.net.hosts.file=/etc/hosts';
const JAVA = ['java', NO_DNS, '-Xmx512m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp', `${jars}/*`];
const DENIED = 'TopicAuthorizationException';

async function startKafka(rig: KafkaRig): Promise<void> {
  const file = join(rig.folder, 'server.properties');
  const settings = `process.roles=broker,controller
    node.id=1
    controller.quorum.voters=1@127.0.0.1:9093
    controller.listener.names=CONTROLLER
    listeners=SASL_PLAINTEXT://${BROKER[4]}:${PORT},CONTROLLER://127.0.0.1:9093
    listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
    inter.broker.listener.name=SASL_PLAINTEXT
    sasl.enabled.mechanisms=PLAIN
    sasl.mechanism.inter.broker.protocol=PLAIN
    listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
      required username="test" password="test" user_test="test";
    log.dirs=${rig.folder}/data
    group.initial.rebalance.delay.ms=0
    offsets.topic.replication.factor=1
    offsets.topic.num.partitions=1
    transaction.state.log.replication.factor=1
    transaction.state.log.min.isr=1
    transaction.state.log.num.partitions=1`;
  writeFileSync(file, settings);
  await run([...JAVA, 'kafka.tools.StorageTool', 'format', '-t', 'd2Vpci10ZXN0LWthZmthMQ', '-c', file]);
  rig.background('broker', [...JAVA, 'kafka.Kafka', file]);
  await rig.untilBrokerListens(300_000);
}

test("Kafka's Java clients work with Apache Kafka as far as the rules allow, and report denials", async () => {
  await using rig = await KafkaRig.start();
  const slots = [
    slotOf([{ role: 'produce', topic: 'topic1' }], 0),
    slotOf([{ role: 'consume', topic: 'topic1' }], 1),
  ];
  await Promise.all([startKafka(rig), rig.engine.apply(slots)]);
  const expect = async (place: 'client0' | 'client1' | 'broker', lines: string[]): Promise<void> => {
    const steps = lines.map((line) => line.split(' ')[0]!);
    const command = [...JAVA, inClone('test/api/KafkaClient.java'), `${BROKER[4]}:${PORT}`, ...steps];
    const { stdout, stderr } = await rig.attempt(place, command, { timeoutMs: 300_000 });
    assert.deepEqual(stdout.trim().split('\n'), lines, `${stdout}${stderr}`);
  };
  await expect('broker', ['create:topic1 null', 'create:topic2 null']);
  await expect('client0', [
    'send:topic1 0',
    `send:topic2 ${DENIED}`,
    `send:unknown ${DENIED}`,
    'send:topic1 1',
    'transact:topic1 committed',
    'list [topic1]',
    `create:topic3 ${DENIED}`,
    `delete:topic1 ${DENIED}`,
  ]);
  await expect('client1', [
    'consume:topic1:classic [hello, hello, in a transaction] [true]',
    'consume:topic1:consumer [hello, hello, in a transaction] [true]',
    `consume:topic2:classic ${DENIED}`,
    `consume:topic2:consumer ${DENIED}`,
  ]);
  await rig.engine.apply([slotOf([{}])]);
  await expect('client0', ['list [topic1, topic2]', 'delete:topic2 null']);
});

/** The samples' strings are the paths of their fields. These name topics. */
const TOPIC_FIELD =
  /(?<![\w.])(\.\w+)*\.((\w*topics|topic_data|topic_partitions)\.(name|topic)|\w*topic_names|resource_name(_filter)?)(?![\w.])/g;

test("for each of Kafka's requests and versions, the proxy finds the topics, and Kafka reads the denial", async () => {
  const samples = [...JAVA, inClone('test/api/KafkaSamples.java')];
  const denials: string[] = [];
  for (const line of (await run([...samples, 'requests'])).split('\n')) {
    const frame = Buffer.from(line, 'hex');
    const { outcome, answer } = planRequest(slotOf([]), frame);
    const { apiKey, apiVersion, topics } = outcome.request;
    const what = `request ${apiKey}, version ${apiVersion}`;
    assert.doesNotMatch(outcome.reason ?? '', /malformed/, what);
    if (answer !== undefined) denials.push(`${apiKey} ${apiVersion} ${answer.toString('hex')}`);
    if (topics.includes('*')) continue;
    const text = frame.toString('latin1').replaceAll(/(\.[a-z][a-z\d_]+)+/g, ' $& ');
    assert.deepEqual(topics, [...new Set(text.match(TOPIC_FIELD))], what);
  }
  assert.ok(denials.length > 200);
  const responses = (await run([...samples, 'responses'], { input: denials.join('\n') })).split('\n');
  assert.equal(responses.length, denials.length);
  const wrong = responses.filter((line) => !/ left=0 throttle=0 .*rrorCode=29/.test(line));
  // These versions have no place for an error.
  assert.deepEqual(
    wrong.map((line) => line.split(' ', 3).join(' ')),
    ['DESCRIBE_LOG_DIRS 1 left=0', 'DESCRIBE_LOG_DIRS 2 left=0'],
  );
});
