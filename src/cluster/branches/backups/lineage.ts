/** The ancestors of a volume, whose base backups restore it until it has one of its own (archive/inherited.ts). */
import type { Ancestor } from '../../../archive/format/volume.js';
import type { BackupSettings } from '../../../archive/settings.js';
import { lsn, parseLsn } from '../../../engine/lsn.js';
import { UNRECORDED_MAJOR } from '../../../engine/majors.js';
import { readRegistry, type Branch } from '../registry/registry.js';
import type { NodeClients } from '../../connections/node-clients.js';

type Entry = Pick<Branch, 'volumeId' | 'parentId' | 'lsn' | 'postgresMajor'>;

/** The nearest first. An upgrade ends the list: pg_upgrade's changes are not in WAL that continues the parent's. */
export function ancestorsAmong(volumes: readonly Entry[], volumeId: string): Ancestor[] {
  const find = (id: string): Entry | undefined => volumes.find((one) => one.volumeId === id);
  const majorOf = ({ postgresMajor = UNRECORDED_MAJOR }: Entry): number => postgresMajor;
  const ancestors: Ancestor[] = [];
  for (let child = find(volumeId), upTo = Infinity; child;) {
    const parent = find(child.parentId);
    if (!parent || majorOf(parent) !== majorOf(child)) break;
    upTo = Math.min(upTo, parseLsn(child.lsn));
    ancestors.push({ volumeId: parent.volumeId, lsn: lsn(upTo) });
    child = parent;
  }
  return ancestors;
}

/** Sets the lineage of the volume that `nodes` serve in the copy of volume.json. */
export function withLineage(settings: BackupSettings, nodes: NodeClients): BackupSettings {
  const { volumeId } = nodes.members().volume;
  const ancestors = ancestorsAmong(readRegistry(nodes.home).volumes, volumeId);
  const { volume } = settings;
  return volume ? { ...settings, volume: { ...volume, lineage: { volumeId, ancestors } } } : settings;
}
