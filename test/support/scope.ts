/** True in the gate, where a test with many variants runs only a few. `bash .ci/run --full` runs all of them. */
export const isGate = process.env['TEST_SCOPE'] === 'gate';
