/**
 * Directories that are made once in a run and then copied. npm test names their parent directory in
 * OA_TEST_TEMPLATES.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';

export const TEMPLATES = process.env['OA_TEST_TEMPLATES'];

/**
 * Returns the template `name` in `place`; `fill` makes it in an empty directory when it is missing. If
 * several workers do that at once, the first to finish wins.
 */
export async function template(
  place: string,
  name: string,
  fill: (directory: string) => Promise<void>,
): Promise<string> {
  const directory = path.join(place, name);
  if (existsSync(directory)) return directory;
  const own = await fs.mkdtemp(`${directory}-`);
  await fill(own);
  await fs.rename(own, directory).catch(async (err: NodeJS.ErrnoException) => {
    if (err.code !== 'ENOTEMPTY' && err.code !== 'EEXIST') throw err;
    await fs.rm(own, { recursive: true });
  });
  return directory;
}
