// The stacks that `.ci/long` tests, oldest first. `npm run docs:options` writes them to the support page.
// A partial version means its newest release. The NATS servers are built with Go, and the other programs are from conda-forge.
export const stacks = {
  oldest: { nest: '9.4.3', nats: '2.10.29', stan: '0.17.0', postgres: '13', mongodb: '6' },
  common: { nest: '10.4', nats: '2.11.17', stan: '0.24.6', postgres: '16', mongodb: '7' },
  recent: { nest: '11', nats: '2.12.7', stan: '0.25.6', postgres: '17', mongodb: '8' },
  newest: { nest: '12', nats: '2.15.4', stan: '0.25.6', postgres: '18', mongodb: '8', npm: '12' },
};

/** What `npm run server:install` installs, and so what the gate tests. */
export const defaultServers = { nats: '2.15.4', stan: '0.25.6', mongodb: '8.3', mysql: '9.6' };
