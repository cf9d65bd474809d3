/** The file that a point-in-time compute leaves when it ends by itself, for `aurora status` to show. */
export interface EndReason {
  /** ISO 8601. */
  at: string;
  code: string;
  message: string;
}

/** Beside the daemon's configuration file. */
export function endReasonFile(configFile: string): string {
  return configFile.replace(/\.json$/, '.ended');
}
