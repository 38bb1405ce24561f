/** What the benchmark of the Kafka proxy needs. */
export { slotOf } from '../features/l7/kafka.test-support.ts';
export { BROKER, KafkaRig, PORT } from './api/kafka-rig.ts';
