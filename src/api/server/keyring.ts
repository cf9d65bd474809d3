/** The keys that a running API server accepts at this moment: the cluster's, and the one from its settings. */
import type { Socket } from 'node:net';
import type Database from 'better-sqlite3';
import type { Logger } from 'pino';
import { superuserLogin } from '../../cluster/catalog/superuser-password.js';
import { ownHost } from '../../cluster/hosts/record/host-list.js';
import { DocumentWatch } from '../../cluster/hosts/record/document-watch.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { ApiKeys, GIVEN, type ApiKey } from '../store/keys.js';
import { syncKeys } from '../store/shared-keys.js';
import { loginRefusal } from './superuser-login.js';

/** An unrestricted key besides the stored ones. */
export interface GivenKey {
  readonly text: string;
  /** It is a key only as long as it is the superuser's password, and for clients that pg_hba.conf admits as that role. */
  readonly isPassword: boolean;
}

export class Keyring {
  private readonly keys: ApiKeys;
  private readonly watch: DocumentWatch | null;
  /** Requests without a valid key are not counted yet, so all that wait share one look at the document. */
  private running: Promise<void> = Promise.resolve();
  private next: Promise<void> | null = null;
  private problem = '';

  constructor(
    private readonly home: string,
    private readonly db: Database.Database,
    private readonly given: GivenKey | undefined,
    private readonly log: Logger,
  ) {
    this.keys = new ApiKeys(db, given?.text);
    this.watch = ownHost(home) && new DocumentWatch(home, 'api keys');
  }

  /** Finds the record of a key, whatever its state. `spellings`: the ways to read it.
   * `client`: the connection of the request. Throws API_UNAUTHORIZED, API_UNCHECKED. */
  async find(spellings: readonly string[], client: Socket): Promise<ApiKey | undefined> {
    const lookUp = (): ApiKey | undefined => spellings.map((text) => this.keys.find(text)).find(Boolean);
    if (lookUp() !== GIVEN) {
      await this.catchUp();
      return lookUp();
    }
    if (this.given!.isPassword) await this.assertAdmitted(this.given!.text, client);
    return GIVEN;
  }

  recordUse(key: ApiKey): void {
    this.keys.recordUse(key);
  }

  async close(): Promise<void> {
    await (this.next ?? this.running);
    this.watch?.close();
  }

  /** Waits for a look at the document that begins after this call. */
  private catchUp(): Promise<void> {
    this.next ??= this.running.then(() => {
      this.next = null;
      return (this.running = this.sync());
    });
    return this.next;
  }

  private async sync(): Promise<void> {
    let problem = '';
    try {
      await this.watch?.ifChanged((document) => syncKeys(this.home, this.db, document));
    } catch (err) {
      problem = errorMessage(err);
    }
    if (problem !== '' && problem !== this.problem)
      this.log.warn(`keys that other hosts create or revoke from now on are not known here: ${problem}`);
    this.problem = problem;
  }

  private async assertAdmitted(password: string, client: Socket): Promise<void> {
    const hint = 'Set AURORA_API_KEY for the server, or use a key from: aurora api key create NAME';
    const refusal = await this.refusalOf(password, client).catch((cause: unknown) => {
      if (!isDbError(cause)) throw cause;
      throw new DbError('API_UNCHECKED', `the password cannot be checked while main does not answer`, {
        hint,
        cause,
      });
    });
    if (refusal !== null) throw new DbError('API_UNAUTHORIZED', refusal, { hint });
  }

  /** The password is compared first, because a rule with "trust" admits any. */
  private async refusalOf(password: string, client: Socket): Promise<string | null> {
    const login = await superuserLogin(this.home, password);
    if (!login) return "POSTGRES_PASSWORD is not the superuser's password, so it is no key";
    const refusal = await loginRefusal({ ...login, password }, client);
    return (
      refusal && `the superuser's password is no key for a client that PostgreSQL would refuse: ${refusal}`
    );
  }
}
