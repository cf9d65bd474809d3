/** The file that a running gateway keeps in the cluster's run/ directory, for `aurora status`. */
import { existsSync, readdirSync, renameSync } from 'node:fs';
import path from 'node:path';
import { jsonOrNull, readIfThere, removeFile } from '../base/absent-files.js';
import { errorMessage } from '../base/errors.js';
import { replaceFileNow } from '../base/replace-file.js';
import { runsWith } from '../base/daemon/pid-file.js';
import { NO_RESTARTS, restartAfter, type Restarts } from '../base/daemon/restart-policy.js';
import type { GatewayRefusal } from './unmet-rules.js';

const REFUSALS_SHOWN_MS = 3_600_000;

export interface GatewayReport {
  readonly host: string;
  readonly port: number;
  /** The process that `aurora gateway` or `aurora serve` started as. */
  readonly pid: number;
  /** The process that serves clients; null between its death and its restart. */
  readonly workerPid: number | null;
  readonly restarts: Restarts;
  /** Why it could not honour a server's rules in the last hour, and so refused clients. Absent if it always could. */
  readonly refusals?: readonly GatewayRefusal[];
}

export class GatewayRecord {
  constructor(
    /** Changes when the branch is reset. */
    private readonly runDir: () => string,
    private readonly address: Pick<GatewayReport, 'host' | 'port'>,
    private readonly warn: (line: string) => void,
  ) {}

  private get file(): string {
    const { host, port } = this.address;
    return path.join(this.runDir(), `gateway-${encodeURIComponent(host)}-${port}.json`);
  }

  /** Continues the count of a supervisor that was killed, and so left its file. */
  inherited(): Restarts {
    const left = read(this.file);
    return left ? restartAfter(left.restarts.count) : NO_RESTARTS;
  }

  write(workerPid: number | null, restarts: Restarts, refusals: readonly GatewayRefusal[] = []): void {
    const report: GatewayReport = { ...this.address, pid: process.pid, workerPid, restarts, refusals };
    try {
      replaceFileNow(this.file, JSON.stringify(report), { isDurable: false });
    } catch (err) {
      this.warn(`"aurora status" does not show this gateway: ${errorMessage(err)}`);
    }
  }

  remove(): void {
    if (read(this.file)?.pid === process.pid) removeFile(this.file);
  }
}

/** Lists the gateways that run with this directory. */
export function runningGateways(runDir: string): GatewayReport[] {
  return filesIn(runDir)
    .flatMap((name) => read(path.join(runDir, name)) ?? [])
    .filter(({ pid }) => runsWith(pid, (word) => word === 'gateway' || word === 'serve'))
    .map(({ refusals: all = [], ...report }) => {
      const refusals = all.filter(({ at }) => Date.now() - Date.parse(at) < REFUSALS_SHOWN_MS);
      return refusals.length > 0 ? { ...report, refusals } : report;
    });
}

/** Moves all gateway files to the new directory of a branch. */
export function moveGatewayRecords(from: string, to: string): void {
  for (const name of filesIn(from)) renameSync(path.join(from, name), path.join(to, name));
}

function filesIn(runDir: string): string[] {
  return (existsSync(runDir) ? readdirSync(runDir) : []).filter((name) => /^gateway-.*\.json$/.test(name));
}

const read = (file: string): GatewayReport | null => jsonOrNull(readIfThere(file));
