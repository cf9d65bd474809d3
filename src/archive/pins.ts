/**
 * Pins keep the retention from removing the pages of a base backup while an instant restore reads them. A pin expires
 * some days after it was last written, by the store's clock, since its holder may have been deleted.
 *
 * A restore writes its pin and then looks for the manifest. The retention removes manifests and then lists the pins. So
 * either the restore fails before it has begun, or the retention sees the pin.
 */
import { randomUUID } from 'node:crypto';
import { PINS } from './format/names.js';
import type { VolumeStore } from './format/volume.js';

const DAY_MS = 86_400_000;
const NAME = /^pins\/([^/]+)\/(\d{1,4})-[^/]+$/;

export function pinName(baseId: string, days: number, holder: string): string {
  return `${PINS}${baseId}/${days}-${holder}`;
}

/** The name of an equal pin with a new holder. */
export function anotherPin(name: string): string {
  return name.replace(/(?<=\/\d+-)[^/]+$/, randomUUID());
}

/** Creates or renews a pin. Throws the errors of VolumeStore. */
export async function writePin(store: VolumeStore, name: string): Promise<void> {
  await store.write(name, Buffer.alloc(0));
}

/** Returns the ids of the base backups that are pinned, and removes the pins that have expired. */
export async function pinnedBases(store: VolumeStore, now: Date): Promise<Set<string>> {
  const ids = new Set<string>();
  for await (const page of store.list(PINS))
    for (const { name, modified } of page) {
      const [, id, days] = NAME.exec(name) ?? [];
      if (id === undefined) continue;
      if (now.getTime() - modified.getTime() > Number(days) * DAY_MS) await store.delete(name);
      else ids.add(id);
    }
  return ids;
}
