import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.types.*;
import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.requests.*;
import java.util.TreeMap;

/**
 * Compares weir's codec with Kafka's definitions.
 * "requests" prints a request of each type and version, in which each list has two items and each string is the name of
 * its field. "responses" reads lines with key, version and a frame, and prints what Kafka makes of each.
 */
public class KafkaSamples {
  public static void main(String[] args) throws Exception {
    if (args[0].equals("requests")) {
      for (ApiKeys key : ApiKeys.values()) for (short version : key.allVersions()) printRequest(key, version);
    } else {
      new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> printResponse(line.split(" ")));
    }
  }

  static void printRequest(ApiKeys key, short version) {
    Schema schema = key.messageType.requestSchemas()[version];
    if (schema == null) return;
    ByteBuffer frame = ByteBuffer.allocate(1 << 16);
    frame.putInt(0).putShort(key.id).putShort(version).putInt(7).putShort((short) -1);
    if (key.requestHeaderVersion(version) == 2) frame.put((byte) 0);
    schema.write(frame, sample(schema, ""));
    frame.putInt(0, frame.position() - 4);
    System.out.println(HexFormat.of().formatHex(frame.array(), 0, frame.position()));
  }

  static Object sample(Type type, String name) {
    if (type instanceof TaggedFields) return new TreeMap<Integer, Object>();
    if (type.isArray()) {
      Object item = sample(type.arrayElementType().get(), name);
      return new Object[] {item, item};
    }
    if (type instanceof Schema schema) {
      Struct struct = new Struct(schema);
      for (BoundField field : schema.fields()) struct.set(field, sample(field.def.type, name + "." + field.def.name));
      return struct;
    }
    String kind = type.toString();
    if (kind.endsWith("STRING")) return name;
    if (kind.endsWith("BYTES")) return ByteBuffer.allocate(3);
    if (kind.endsWith("RECORDS")) return MemoryRecords.readableRecords(ByteBuffer.allocate(200));
    return switch (kind) {
      case "BOOLEAN" -> true;
      case "INT8" -> (byte) (name.contains("pattern") ? 3 : 2); // a literal pattern, or the resource type of topics
      case "INT16" -> (short) 5;
      case "INT32", "UINT16" -> 5;
      case "UUID" -> Uuid.ONE_UUID;
      case "FLOAT64" -> 5.0;
      default -> 5L;
    };
  }

  static void printResponse(String[] words) {
    ApiKeys key = ApiKeys.forId(Integer.parseInt(words[0]));
    short version = Short.parseShort(words[1]);
    ByteBuffer frame = ByteBuffer.wrap(HexFormat.of().parseHex(words[2])).position(4);
    try {
      AbstractResponse response = AbstractResponse.parseResponse(frame, new RequestHeader(key, version, "", 7));
      System.out.println(key + " " + version + " left=" + frame.remaining() + " throttle=" + response.throttleTimeMs()
          + " " + response.data());
    } catch (RuntimeException error) {
      System.out.println(key + " " + version + " " + error);
    }
  }
}
