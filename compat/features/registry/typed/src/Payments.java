import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.CodedInputStream;
import com.google.protobuf.DescriptorProtos.FileDescriptorProto;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DurationProto;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.FieldMaskProto;
import com.google.protobuf.StructProto;
import com.google.protobuf.TimestampProto;
import com.google.protobuf.WrappersProto;
import com.google.protobuf.util.JsonFormat;
import io.confluent.kafka.serializers.KafkaAvroDeserializer;
import io.confluent.kafka.serializers.KafkaAvroSerializer;
import java.io.ByteArrayOutputStream;
import java.io.File;
import java.math.BigDecimal;
import java.net.URI;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.util.Utf8;

/** Confluent's serializers for Avro, protobuf-java and Jackson. See ../README.md for the arguments and the output. */
public class Payments {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final int PREFIX_BYTES = 5;

    public static void main(String[] arguments) throws Exception {
        String url = arguments[0];
        JsonNode values = JSON.readTree(new File(arguments[1], "values.json"));
        Base64.Decoder base64 = Base64.getDecoder();
        List<byte[]> written = List.of(
            avro(url, base64.decode(arguments[2]), new File(arguments[1], "payment.avsc"), values.get("avro")),
            protobuf(url, base64.decode(arguments[3]), values.get("protobuf")),
            json(base64.decode(arguments[4]), values.get("json")));
        for (byte[] data : written) {
            System.out.println(Base64.getEncoder().encodeToString(data));
        }
    }

    private static byte[] avro(String url, byte[] data, File file, JsonNode values) throws Exception {
        Schema schema = new Schema.Parser().parse(file);
        GenericRecord payment = new GenericData.Record(schema);
        payment.put("id", UUID.fromString("6f1f0c52-7a3e-4d0b-9c55-0e8a1b2c3d4e"));
        payment.put("amount", new BigDecimal("-12345678901234567.89"));
        payment.put("fee", new BigDecimal("123.45"));
        payment.put("day", LocalDate.parse("1969-12-31"));
        payment.put("cutoff", LocalTime.parse("17:30:00.250"));
        payment.put("created", Instant.parse("2026-12-24T18:00:00.123Z"));
        payment.put("booked", Instant.parse("2026-12-24T18:00:00.123456Z"));
        payment.put("state", new GenericData.EnumSymbol(schema.getField("state").schema(), "PAID"));
        payment.put("note", new Utf8(values.at("/note/string").asText()));
        payment.put("signature", ByteBuffer.wrap(new byte[] {0, -1}));
        payment.put("counts", Map.of(new Utf8("a"), List.of(1L, -4_000_000_000L)));
        Map<String, Object> settings = Map.of("schema.registry.url", url, "avro.use.logical.type.converters", true);
        try (KafkaAvroDeserializer deserializer = new KafkaAvroDeserializer();
             KafkaAvroSerializer serializer = new KafkaAvroSerializer()) {
            deserializer.configure(settings, false);
            serializer.configure(settings, false);
            GenericRecord read = (GenericRecord) deserializer.deserialize("avro", data);
            for (Schema.Field field : schema.getFields()) {
                expect(read.get(field.name()), payment.get(field.name()));
            }
            return serializer.serialize("avro", payment);
        }
    }

    private static byte[] protobuf(String url, byte[] data, JsonNode value) throws Exception {
        URI address = URI.create(url + "/schemas/ids/" + ByteBuffer.wrap(data).getInt(1) + "?format=serialized");
        byte[] serialized = JSON.readTree(address.toURL()).get("schema").binaryValue();
        FileDescriptor[] imports = {
            DurationProto.getDescriptor(), FieldMaskProto.getDescriptor(), StructProto.getDescriptor(),
            TimestampProto.getDescriptor(), WrappersProto.getDescriptor(),
        };
        FileDescriptor file = FileDescriptor.buildFrom(FileDescriptorProto.parseFrom(serialized), imports);
        CodedInputStream input = CodedInputStream.newInstance(data, PREFIX_BYTES, data.length - PREFIX_BYTES);
        Descriptor type = file.getMessageTypes().get(input.readSInt32() == 0 ? 0 : input.readSInt32());
        int start = PREFIX_BYTES + input.getTotalBytesRead();
        DynamicMessage.Builder payment = DynamicMessage.newBuilder(file.findMessageTypeByName("Payment"));
        JsonFormat.parser().merge(value.toString(), payment);
        expect(DynamicMessage.parseFrom(type, input), payment.build());
        return framed(data, start, payment.build().toByteArray());
    }

    private static byte[] json(byte[] data, JsonNode value) throws Exception {
        expect(JSON.readTree(data, PREFIX_BYTES, data.length - PREFIX_BYTES), value);
        return framed(data, PREFIX_BYTES, JSON.writeValueAsBytes(value));
    }

    private static byte[] framed(byte[] prefix, int length, byte[] content) {
        ByteArrayOutputStream output = new ByteArrayOutputStream();
        output.write(prefix, 0, length);
        output.writeBytes(content);
        return output.toByteArray();
    }

    private static void expect(Object read, Object expected) {
        if (!expected.equals(read)) {
            throw new AssertionError("read " + read + ", expected " + expected);
        }
    }
}
