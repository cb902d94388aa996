// Tests that pass on the real server and not on the embedded broker, each with the reason. All others have to pass.

/**
 * These tests start STAN with an external NATS server (`-ns`; stan.js also uses a `--cluster` of two) and stop one
 * without the other. The embedded broker is both in one process, and rejects these flags.
 */
const natsOfItsOwn = {
  'stan.go': [
    'TestTimeoutPublish',
    'TestTimeoutOnRequests',
    'TestPingsCloseUnlockPubCalls',
    'TestPublishAsyncTimeout',
    'TestSubTimeout',
    'TestNatsOptions',
  ],
  'stan.js': [
    'Stan Connection Lost should get a "connection_lost" event if the server goes away',
    'Stan Connection Lost should get a "connection_lost" event if the server cycles and looses state',
    'Stan Connection Lost should get a "connection_lost" when replaced',
  ],
};

/**
 * The test expects each of five members to get over 400 of 2 048 messages. Both brokers distribute by [STAN-QUEUE-1],
 * so the shares depend on ack timing: on a busy machine the real server's also range from 394 to 469.
 */
const dealtWhileAcksCome = { 'stan.py': ['tests.client_test.SubscriptionsTest.test_distribute_queue_messages'] };

/** The tests of each suite. */
export const knownDifferences = new Map(
  [natsOfItsOwn, dealtWhileAcksCome]
    .flatMap((tests) => Object.entries(tests))
    .map(([suite, tests]) => [suite, new Set(tests)]),
);
