package thalweg;

import com.google.protobuf.ByteString;
import io.grpc.Compressor;
import io.grpc.CompressorRegistry;
import java.io.IOException;
import java.io.OutputStream;
import java.util.zip.Deflater;
import java.util.zip.GZIPOutputStream;
import thalweg.proto.v1.PutRequest;

/** Compresses requests at the fastest level, where gRPC's own compressor would use the default level. */
final class Gzip implements Compressor {
    private static final int BYTES_MIN = 512;
    private static final int SAMPLE_BYTES = 4096;

    static CompressorRegistry registry() {
        CompressorRegistry registry = CompressorRegistry.newEmptyInstance();
        registry.register(new Gzip());
        return registry;
    }

    /** Whether a request is not small, and a sample of its data shrinks by an eighth. */
    static boolean isWorthwhile(PutRequest request) {
        ByteString sample = ByteString.EMPTY;
        for (int i = 0; i < request.getRecordsCount() && sample.size() < SAMPLE_BYTES; i++) {
            ByteString data = request.getRecords(i).getData();
            sample = sample.concat(data.substring(0, Math.min(data.size(), SAMPLE_BYTES)));
        }
        if (sample.size() < BYTES_MIN) {
            return false;
        }
        Deflater deflater = new Deflater(Deflater.BEST_SPEED);
        try {
            deflater.setInput(sample.toByteArray());
            deflater.finish();
            return deflater.deflate(new byte[sample.size()]) <= sample.size() * 7 / 8;
        } finally {
            deflater.end();
        }
    }

    @Override
    public String getMessageEncoding() {
        return "gzip";
    }

    @Override
    public OutputStream compress(OutputStream into) throws IOException {
        return new GZIPOutputStream(into, SAMPLE_BYTES) {
            {
                def.setLevel(Deflater.BEST_SPEED);
            }
        };
    }
}
