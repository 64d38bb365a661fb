package shop;

import io.quarkus.test.junit.QuarkusIntegrationTest;

/** Runs the same tests against the packaged application, in its own process. */
@QuarkusIntegrationTest
class ReceiptsIT extends ReceiptsTest {
}
