/** The work of `aurora serve` beside its daemons: the cluster's record, certificates, backups, and a primary that needs a successor. */
import { shareKeys } from '../../api/store/cluster-keys.js';
import { keepHostSettings } from '../../cluster/daemons/host-settings.js';
import { ClusterManager } from '../../cluster/manager/manager.js';
import { NOTHING_EXPECTED, writeExpected, type Expected } from '../../cluster/status/expected.js';
import { listCertificates, renewCertificates } from '../../cluster/tls/tool.js';
import { isDue, renewalCheckMs } from '../../net/security/renewal.js';
import { addressText } from '../../net/routes.js';
import { untilStopped } from '../../base/time/waiting.js';
import { warnOfSqlAscii } from '../first-start/encoding.js';
import { warnOfOtherVersion } from '../first-start/options.js';
import { withHint } from '../../base/errors.js';
import { withoutRepeats, type Say } from '../output.js';
import { pause } from '../../base/timers.js';
import type { BackupWish, ServeSettings } from '../settings.js';
import { applyBackups } from './backups.js';
import { ClientCertificate } from '../../cluster/hosts/serving/client-certificate.js';
import { RecordFollower } from '../../cluster/hosts/record/follow-record.js';
import { describeHost } from '../../cluster/hosts/record/host-list.js';
import { readGiven } from './given-certificate.js';
import { LatePrimaryWatch } from './take-over.js';

const ROUND_MS = 5000;
const RECORD_MS = 1000;
/** The pause between attempts to configure backups doubles up to this. */
const RETRY_MS_MAX = 60_000;

export class Upkeep {
  readonly certificate: ClientCertificate;
  private follower: RecordFollower | null = null;

  constructor(
    private readonly settings: ServeSettings,
    private readonly say: Say,
    private readonly stop: AbortSignal,
  ) {
    const { root, ssl } = settings;
    this.certificate = new ClientCertificate(
      root,
      ssl && 'certFile' in ssl ? () => readGiven(ssl) : ssl,
      say,
    );
  }

  /** Call it before the daemons start. Throws USAGE_TLS. */
  async prepare(): Promise<void> {
    await this.certificate.prepare();
    keepHostSettings(this.settings.root, this.settings.serverSettings);
    warnOfOtherVersion(this.settings, this.say);
    this.expect(null);
  }

  get hasFollowedRecord(): boolean {
    return this.follower?.hasFollowed ?? false;
  }

  /** `self`: this host's entry in its peers. Returns at the stop. A failure is reported and tried again, because none is a reason to end the host. */
  async run(self: string | null): Promise<void> {
    const { root, backups } = this.settings;
    const checkMs = renewalCheckMs();
    const latePrimary = new LatePrimaryWatch(root, this.say);
    const follower = new RecordFollower(root, self, (seen) => shareKeys(root, seen), this.say, this.stop);
    this.follower = follower;
    await Promise.all([
      this.repeat("follow the cluster's record", RECORD_MS, () => follower.check()).finally(() =>
        follower.close(),
      ),
      warnOfSqlAscii(root, this.say, this.stop),
      backups && this.configureBackups(backups),
      this.repeat('renew the certificates', checkMs, () => this.renewMembers()),
      this.repeat('renew the certificate for clients', Math.min(checkMs, ROUND_MS), () =>
        this.certificate.refresh(),
      ),
      this.repeat('finish an interrupted restore, upgrade or reset', ROUND_MS, async () => {
        await new ClusterManager(root).finishReplacements({ progress: this.say, warn: this.say });
      }),
      this.repeat('look for the primary', ROUND_MS, () => latePrimary.check()),
    ]);
    this.record(NOTHING_EXPECTED);
  }

  private async repeat(what: string, pauseMs: number, work: () => Promise<void>): Promise<void> {
    let warn = withoutRepeats(this.say);
    do
      try {
        await untilStopped(work(), this.stop);
        warn = withoutRepeats(this.say);
      } catch (err) {
        if (!this.stop.aborted) warn(`warning: could not ${what}: ${withHint(err)}`);
      }
    while (await pause(pauseMs, this.stop));
  }

  /** A storage node does this too, but a host need not have one. */
  private async renewMembers(): Promise<void> {
    const { root } = this.settings;
    if (describeHost(root).tlsKind !== 'own') return;
    if (!listCertificates(root).some(({ identity, notAfter }) => identity !== '' && isDue(notAfter))) return;
    await renewCertificates(root, true);
    this.say("this host's certificates are renewed");
  }

  private async configureBackups(wish: BackupWish): Promise<void> {
    const warn = withoutRepeats(this.say);
    for (let pauseMs = 1000; ; pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX)) {
      try {
        await untilStopped(applyBackups(this.settings.root, wish, this.say), this.stop);
        return this.expect(null);
      } catch (err) {
        if (this.stop.aborted) return;
        warn(`warning: backups to ${wish.to} are not configured: ${withHint(err)}`);
        this.expect({ url: wish.to, problem: withHint(err) });
      }
      if (!(await pause(pauseMs, this.stop))) return;
    }
  }

  private expect(pendingBackups: Expected['pendingBackups']): void {
    const { peers } = this.settings;
    this.record({ peers: peers?.hosts.map(addressText) ?? [], pendingBackups, isServed: true });
  }

  /** A full disk must not end the host. */
  private record(expected: Expected): void {
    try {
      writeExpected(this.settings.root, expected);
    } catch (err) {
      this.say(`warning: "aurora status" does not know this host's settings: ${withHint(err)}`);
    }
  }
}
