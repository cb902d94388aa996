/**
 * Shared by overlapping calls on one transaction, which run one after the other. The app may roll back while some still
 * wait, and those must not write in the connection's next transaction.
 * @publicApi
 */
export interface OutboxCallQueue {
  /** For the store to set: the database's id of the transaction in which the previous call ran. */
  transactionId?: string;
}
