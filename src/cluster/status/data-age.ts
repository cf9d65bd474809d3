/** What a command says about the age of the data when it branches a volume that follows another server. */
import { errorMessage } from '../../base/errors.js';
import { lagText } from '../../engine/computes/types.js';
import { withWriter } from './writer.js';

/** No lines unless a follower writes the volume of this directory. Never throws: the branch is made by then. */
export async function dataAgeNotice(root: string): Promise<string[]> {
  try {
    const follow = await withWriter(root, (writer) => writer?.status?.follow);
    if (!follow) return [];
    const behind = `${lagText(follow.lagMs)} behind ${follow.source ?? 'the source'}`;
    // A branch is made from storage, whatever delays the replay on main.
    return ['streaming', 'stalled', 'copying'].includes(follow.state)
      ? [`note: the data is ${behind}`]
      : [`warning: the data is ${behind}, which is not being followed: ${follow.problem ?? follow.state}`];
  } catch (err) {
    return [`warning: the age of the data is not known: ${errorMessage(err)}`];
  }
}
