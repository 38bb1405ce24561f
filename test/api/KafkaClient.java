import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Runs steps such as "send:topic1" with Kafka's Java client, and prints the result or the exception of each. */
public class KafkaClient {
  static final Map<String, Object> COMMON = new HashMap<>();
  static Producer<String, String> shared;

  public static void main(String[] args) {
    COMMON.put("bootstrap.servers", args[0]);
    COMMON.put("security.protocol", System.getProperty("protocol", "SASL_PLAINTEXT"));
    COMMON.put("sasl.mechanism", "PLAIN");
    COMMON.put("sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"test\" password=\"test\";");
    for (String step : Arrays.copyOfRange(args, 1, args.length)) print(step, () -> run(step.split(":")));
    System.exit(0);
  }

  static void print(String step, Callable<Object> work) {
    try {
      System.out.println(step + " " + work.call());
    } catch (Throwable error) {
      while (error.getCause() != null) error = error.getCause();
      System.out.println(step + " " + error.getClass().getSimpleName());
    }
  }

  static Object run(String[] step) throws Exception {
    if (step[0].equals("send")) {
      if (shared == null) shared = producer(Map.of("enable.idempotence", true));
      return shared.send(new ProducerRecord<>(step[1], "hello")).get().offset();
    }
    if (step[0].equals("transact")) return transact(step[1]);
    if (step[0].equals("copy")) return copy(step[1], step[2]);
    if (step[0].equals("skip")) return skip(step[1]);
    if (step[0].equals("consume")) return consume(step[1], step[2]);
    try (Admin admin = Admin.create(COMMON)) {
      if (step[0].equals("list")) return new TreeSet<>(admin.listTopics().names().get());
      if (step[0].equals("delete")) return admin.deleteTopics(List.of(step[1])).all().get();
      return admin.createTopics(List.of(new NewTopic(step[1], 1, (short) 1))).all().get();
    }
  }

  static Map<String, Object> with(Map<String, Object> more) {
    Map<String, Object> all = new HashMap<>(COMMON);
    all.putAll(more);
    return all;
  }

  static Producer<String, String> producer(Map<String, Object> more) {
    return new KafkaProducer<>(with(more), new StringSerializer(), new StringSerializer());
  }

  static Object transact(String topic) {
    try (Producer<String, String> producer = producer(Map.of("transactional.id", "test"))) {
      producer.initTransactions();
      producer.beginTransaction();
      producer.send(new ProducerRecord<>(topic, "in a transaction"));
      producer.commitTransaction();
      return "committed";
    }
  }

  /** Copies a topic's first record in a transaction that commits its offset. Returns the group's offset afterwards. */
  static Object copy(String from, String to) {
    Map<String, Object> settings =
        with(Map.of("group.id", "copy", "enable.auto.commit", false, "auto.offset.reset", "earliest"));
    try (Consumer<String, String> consumer =
            new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        Producer<String, String> producer = producer(Map.of("transactional.id", "copy"))) {
      consumer.subscribe(List.of(from));
      ConsumerRecords<String, String> records;
      do records = consumer.poll(Duration.ofSeconds(1));
      while (records.isEmpty());
      ConsumerRecord<String, String> first = records.iterator().next();
      TopicPartition partition = new TopicPartition(from, first.partition());
      producer.initTransactions();
      producer.beginTransaction();
      producer.send(new ProducerRecord<>(to, first.value()));
      producer.sendOffsetsToTransaction(
          Map.of(partition, new OffsetAndMetadata(first.offset() + 1)), consumer.groupMetadata());
      producer.commitTransaction();
      return consumer.committed(Set.of(partition)).get(partition).offset();
    }
  }

  /** Moves the offset of a group without reading the topic. */
  @SuppressWarnings("removal")
  static Object skip(String topic) {
    try (Producer<String, String> producer = producer(Map.of("transactional.id", "skip"))) {
      producer.initTransactions();
      producer.beginTransaction();
      producer.sendOffsetsToTransaction(
          Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(100)), new ConsumerGroupMetadata("other"));
      producer.commitTransaction();
      return "committed";
    } catch (KafkaException error) {
      return error.getMessage().contains("Topic authorization failed") ? "denied" : error.getMessage();
    }
  }

  /** Reads three records in a new group, commits, and returns them with the committed offsets. */
  static Object consume(String topic, String protocol) {
    Map<String, Object> settings =
        with(Map.of("group.id", topic + protocol, "group.protocol", protocol, "auto.offset.reset", "earliest"));
    try (Consumer<String, String> consumer =
        new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(topic));
      List<String> values = new ArrayList<>();
      while (values.size() < 3) consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
      consumer.commitSync();
      return values + " " + consumer.committed(consumer.assignment()).values().stream().map(one -> one.offset() >= 3).toList();
    }
  }
}
