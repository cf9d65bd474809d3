/**
 * What `aurora serve` asks of its own gateway besides the flags. A gateway with a domain must have no default branch
 * (branch-choice.ts), so these are not offered to others.
 */
import { environmentSettings } from '../base/daemon/settings.js';
import type { GatewayOptions } from './gateway.js';

const VARIABLE = 'AURORA_GATEWAY_SERVED';

export interface ServedOptions {
  /** The branch of clients that name none. */
  readonly defaultName: string;
  /** The SQL port needs no TLS on any address. */
  readonly isPlainAllowed: boolean;
}

export function servedEnvironment(options: ServedOptions): NodeJS.ProcessEnv {
  return { [VARIABLE]: JSON.stringify(options) };
}

export function withServedOptions(options: GatewayOptions): GatewayOptions {
  const { branches } = options;
  if (!branches || !process.env[VARIABLE]) return options;
  const { defaultName, isPlainAllowed } = environmentSettings(VARIABLE) as unknown as ServedOptions;
  const source = { ...branches.source, defaultName };
  return {
    ...options,
    branches: { ...branches, source, sql: branches.sql && { ...branches.sql, isPlainAllowed } },
  };
}
