/** The settings of backups, as storage nodes of earlier releases have stored them. */

interface Stored {
  readonly form?: Readonly<Record<string, unknown>> | undefined;
  readonly baseEvery?: unknown;
}

/** Returns them in today's shape. Releases 0.10 to 0.13 kept `baseEvery` within `form`, and earlier ones had none. */
export function decodeBackupSettings(stored: Stored): object {
  const { baseEvery = 'auto', ...form } = stored.form ?? {};
  return { baseEvery, ...stored, form };
}
