import { isUnfinished } from '../../core/errors/delivery.js';
import { OutsideWriteError } from '../../core/errors/stores-and-tools.js';
import { storeContext } from '../../core/store/transaction-context.js';

/**
 * Calls `handler`, and refuses the transactions that it begins with `owner`, since MongoDB would commit them independently.
 * Rejects after a refusal, even if the handler has caught that error.
 */
export async function rejectNestedTransactions(
  owner: object,
  handlerName: string,
  handler: () => Promise<void>,
): Promise<void> {
  let isRunning = true;
  let refusal: OutsideWriteError | undefined;
  const assertMayBegin = (other: object): void => {
    if (isRunning && other === owner) throw (refusal ??= new OutsideWriteError(handlerName, 'BEGIN', undefined));
  };
  try {
    await storeContext.run({ ...storeContext.getStore(), assertMayBegin }, handler);
  } catch (error) {
    throw isUnfinished(error) ? error : (refusal ?? error);
  } finally {
    isRunning = false;
  }
  if (refusal !== undefined) throw refusal;
}
