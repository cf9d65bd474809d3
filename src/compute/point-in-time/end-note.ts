/** The file that a point-in-time compute leaves when it ends by itself, for `aurora status` to show. */
export interface EndNote {
  /** ISO 8601. */
  at: string;
  code: string;
  message: string;
}

/** Beside the daemon's configuration file. */
export function endNoteOf(configFile: string): string {
  return configFile.replace(/\.json$/, '.ended');
}
