import { brokers, describeBrokers } from '../../support/brokers.js';
import { countingSuite } from './counting.suite.js';
import { usePostgres } from './database.js';

const postgres = usePostgres();

describeBrokers(
  'early and duplicate events',
  (row) => countingSuite(row, postgres),
  brokers.filter(({ name }) => name === 'real'),
);
