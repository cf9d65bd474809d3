/** How long the certificates of a cluster's own CA last, and when they are renewed. */
import { DbError } from '../../base/errors.js';

const DEFAULT_DAYS = 365;
/** Certificates have their dates in whole seconds, and daemons look for new files every five. */
const LIFETIME_MS_MIN = 20_000;
/** As long as the CA itself. */
const DAYS_MAX = 3650;
const DAY_MS = 86_400_000;
/** A certificate is renewed when it has less than this fraction of the lifetime left. */
const RENEW_BELOW = 1 / 3;
const CHECKS_PER_LIFETIME = 30;
const CHECK_MS_MAX = 3_600_000;

/** Throws USAGE_TLS. */
export function certificateLifetimeMs(): number {
  const given = process.env['AURORA_CERTIFICATE_DAYS'];
  const days = given ? Number(given) : DEFAULT_DAYS;
  if (days * DAY_MS >= LIFETIME_MS_MIN && days <= DAYS_MAX) return days * DAY_MS;
  throw new DbError('USAGE_TLS', `invalid AURORA_CERTIFICATE_DAYS "${given}"`, {
    hint: `Give a number of days up to ${DAYS_MAX}, and no less than ${LIFETIME_MS_MIN / 1000} seconds.`,
  });
}

/** Throws USAGE_TLS. */
export function isDue(notAfter: Date): boolean {
  return notAfter.getTime() - Date.now() < certificateLifetimeMs() * RENEW_BELOW;
}

/** The pause between two checks, which leaves time for ten attempts before a certificate expires. Throws USAGE_TLS. */
export function renewalCheckMs(): number {
  return Math.min(certificateLifetimeMs() / CHECKS_PER_LIFETIME, CHECK_MS_MAX);
}
