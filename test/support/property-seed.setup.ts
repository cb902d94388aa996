// Property tests use a fixed seed, so that a commit passes or fails the same way on every run. `PROPERTY_SEED=17` picks
// another seed; `PROPERTY_SEED=random` and long runs with `MODEL_MINUTES` explore. fast-check prints the seed of a failure.
import fc from 'fast-check';

const seed = process.env['PROPERTY_SEED'] ?? (process.env['MODEL_MINUTES'] ? 'random' : '1');
if (seed !== 'random') fc.configureGlobal({ seed: Number(seed) });
