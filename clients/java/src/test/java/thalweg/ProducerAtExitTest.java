package thalweg;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import thalweg.FakeNode.Deed;
import thalweg.ProducerProgram.End;

/** Programs that end without closing their producer. */
@Timeout(180)
class ProducerAtExitTest {
    private final FakeNode.Log log = new FakeNode.Log();

    @ParameterizedTest
    @CsvSource({"RETURN,20000,0", "THROW,1,1", "EXIT,20000,3", "EXIT_IN_RESULT,1,3", "SEND_AT_EXIT,3,0"})
    void allRecordsAreWrittenHoweverTheProgramEnds(End end, int records, int status) throws Exception {
        try (FakeNode node = new FakeNode(log, request -> Deed.ANSWER)) {
            Process program = ProducerProgram.start(node.address(), end, Eventually.LIMIT, records);
            String said = said(program);
            assertEquals(status, program.waitFor(), said);
            List<String> expected = IntStream.range(0, records).mapToObj(number -> "key:" + number).toList();
            assertEquals(expected, log.records().stream().limit(records).toList(), said);
        }
    }

    @ParameterizedTest
    @CsvSource({"RETURN,1500", "SEND_AT_EXIT,1"})
    void whatIsLostIsCountedOnStderr(End end, int records) throws Exception {
        FakeNode gone = new FakeNode(log, request -> Deed.ANSWER);
        gone.close();
        String said = said(ProducerProgram.start(gone.address(), end, Duration.ofSeconds(1), records));
        assertTrue(said.contains("stream `orders`: failed records: " + records + ". The first one: the record"), said);
    }

    private static String said(Process program) throws IOException {
        return new String(program.getErrorStream().readAllBytes(), StandardCharsets.UTF_8);
    }
}
