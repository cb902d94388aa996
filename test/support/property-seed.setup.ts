// Property tests use a fixed seed, so that a commit passes or fails the same way on every run. `TEST_SEEDS=17` picks another.
import * as fc from 'fast-check';
import { getSeeds } from './scope.js';

fc.configureGlobal({ seed: getSeeds()[0] });
