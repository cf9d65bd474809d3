/** Runs a user's function as a workload, and refuses the mistakes that would make its figures wrong. */
import type { Session, TransactionFunction } from '../../src/experiment/index.js';
import type { MakeClient } from './clients.js';

export function functionClients(transaction: TransactionFunction): MakeClient {
  return async (connection, client, random) => {
    let running = 0;
    const ended = (): void => void running--;
    const session: Pick<Session, 'query'> = {
      query(text, values) {
        const result = connection.query(text, values);
        running++;
        result.then(ended, ended);
        return result;
      },
    };
    const isIdle = (): boolean => connection.getTransactionStatus() === 'I';
    async function run(): Promise<void> {
      await transaction(session, { client, random });
      if (running > 0) throw new Error('it returned while a query was running; await each query');
      if (isIdle()) return;
      await connection.query(''); // an error arrives before the status that follows it
      if (!isIdle())
        throw new Error('it returned inside a transaction block; end that with COMMIT or ROLLBACK');
    }
    return () => ({ name: "the workload's function", run });
  };
}
