/** An app may have an older pg for its own use, so the peer range allows one. Its pool may emit no `release` event. */
export function checkPgVersion(version: string | undefined): string | undefined {
  const minor = /^8\.(\d+)\./.exec(version ?? '')?.[1];
  if (minor === undefined || Number(minor) >= 11) return undefined;
  return (
    `the event store needs pg 8.11 or later, got 8.${minor}: a connection could be reused with the transaction of a ` +
    'failed handler still open; run npm i pg@8'
  );
}
