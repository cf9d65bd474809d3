/** Offers this installation of OpenAurora to a cluster's daemons, in case that the one which started them is removed. */
import { existsSync } from 'node:fs';
import { recordInstallation } from '../../base/daemon/installation.js';
import { clusterLayout, homeLayout } from './layout.js';
import { otherOwner } from './owner.js';

/** Only the owner's counts: the daemons must not run another account's programs. */
export function offerInstallation(root: string): void {
  const home = homeLayout(clusterLayout(root));
  if (existsSync(home.manifest) && otherOwner(home) === null) recordInstallation(home.run);
}
