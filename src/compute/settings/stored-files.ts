/** Stores changed settings files in the volume, so that the next data directory has them. */
import { existsSync, statSync } from 'node:fs';
import path from 'node:path';
import { DbError, errorMessage, ignoring, isDbError } from '../../base/errors.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { HOST_CLOCK, type Cancel } from '../../base/time/clock.js';
import { confEntries, namedFiles, type NamedFile, type NamedFiles } from '../files/named-files.js';
import { listed, unpackFiles } from '../files/file-bundle.js';
import { packNamed } from '../files/named-bundles.js';
import { readInside } from '../files/read-inside.js';
import { PRELOAD, refuseCustomRmgrs } from '../postgres/custom-rmgr.js';
import type { PgInstall } from '../../postgres/install.js';
import { refuseNewInFile } from '../postgres/refused-settings.js';
import { checkSettings, readSettings, type SettingsOnDisk } from './check.js';
import { digest, isEmptied, knownContents, readEach, writeBaseline, type KnownContent } from './edits.js';
import { configForVolume, namedForVolume, ownContents, stillOwn, type OwnFile } from './own-files.js';
import type { TakenEdits } from './take-edits.js';
import { refuseOtherRules, refuseWithoutEffect, withoutEffect } from './without-effect.js';
import { withLeftOut, type SettingsWarnings } from './trial.js';
import { VolumeSessions, type SessionServer } from '../postgres/sessions.js';
import { ALTERED_FILE, CONFIG_FILES, isConf, NAMED_FILES, OPEN_FILES } from '../files/volume-files.js';

/**
 * How often the files are checked. File system notifications are limited in number on some machines, and do
 * not cover subdirectories.
 */
const CHECK_MS = 1000;
/** Settings files are small; something larger under their name is a mistake. */
const CONFIG_FILE_BYTES_MAX = 16 * 1024 * 1024;

export interface ConfigFilesOptions extends SessionServer {
  install: PgInstall;
  dataDir: string;
  /** The compute's directory, which holds this data directory and will hold the next. */
  root: string;
  /** On PostgreSQL's command line. */
  settings: Readonly<Record<string, string>>;
  secret: Buffer;
  warnings: SettingsWarnings;
  /** Stores a file durably elsewhere than in the WAL. */
  put?: (name: string, content: Buffer) => Promise<void>;
}

/** The files as they are on disk. */
interface Read {
  found: SettingsOnDisk;
  /** Digest of all of them. */
  all: string;
  /** Settings files that differ from the volume's. */
  changed: SettingsOnDisk['config'];
  /** Whether the files that settings name differ from the volume's. */
  isNew: boolean;
}

/**
 * Keeps the data directory's settings files, and the files in it that they refer to, in the volume.
 * PostgreSQL itself writes each change to the WAL, and replies once the write quorum has it. ALTER SYSTEM
 * passes through the page agent before it takes effect. Files changed by a person or a program are noticed by
 * polling, on reload, and before a stop.
 */
export class ConfigFiles {
  /** Digests of the volume's files. */
  private readonly stored = new Map<string, string>();
  /** The files that settings name, as the volume has them. */
  private named: readonly NamedFile[] = [];
  private own: readonly OwnFile[] = [];
  private valuesAtStart: NamedFiles['values'] = new Map();
  /**
   * Settings as the volume has them. Refused ones among them are ignored, and are no reason to refuse a file
   * that still has them.
   */
  private readonly texts = new Map<string, string>();
  /**
   * The digest of the file that ALTER SYSTEM is about to replace. For a moment it still exists and is older
   * than the volume's, and a check at that moment must not mistake it for a change.
   */
  private outgoing = '';
  /** Digest of all files together, when PostgreSQL last checked them. */
  private judged = '';
  /** Names, sizes and times of the files when they were last read. */
  private seen = '';
  private looked: readonly string[] = [];
  private cancelCheck: Cancel | undefined;
  private isClosed = false;
  private storing: Promise<void> = Promise.resolve();
  private noting: Promise<void> = Promise.resolve();
  private syncing: Promise<void> = Promise.resolve();
  /** They end with close(). */
  readonly sessions: VolumeSessions;

  constructor(private readonly options: ConfigFilesOptions) {
    this.sessions = new VolumeSessions(options);
  }

  /**
   * `known`: the files as they came from the volume. `edited`: the files with the edits that this start has
   * taken, which are stored now, apart from the compute's own. Throws COMPUTE_STORE_FILE.
   */
  async start(
    known: readonly { name: string; content: Buffer }[],
    edited: TakenEdits | null = null,
  ): Promise<void> {
    const { secret, log } = this.options;
    for (const { name, content } of known) {
      if (isConf(name)) this.texts.set(name, content.toString());
      if (name !== NAMED_FILES) this.stored.set(name, digest(content));
      else
        await unpackFiles(secret, name, content).then(
          (files) => {
            this.stored.set(name, digest(listed(files)));
            this.named = files;
          },
          (err: unknown) =>
            log.warn({ err: errorMessage(err) }, 'files that settings name will be stored again'),
        );
    }
    this.setOwn(edited?.own ?? []);
    if (edited) {
      const { config, named } = this.forVolume(edited.found);
      await this.storeNamed(named.files);
      for (const { name, content } of config) await this.storeBegun(name, content);
    }
    const begun = await this.read();
    this.valuesAtStart = begun.found.named.values;
    await this.saveBaseline();
    // The volume is from a release that had no open bundle.
    if (this.has(NAMED_FILES) && !this.has(OPEN_FILES) && !begun.isNew)
      await this.storeBundles(begun.found.named.files);
    if (begun.changed.length === 0 && !begun.isNew) this.judged = begun.all; // it has just started with them
    else this.seen = '';
    this.checkSoon();
  }

  /**
   * Stores every file that differs from the volume's and that PostgreSQL could start with: a file with an
   * error in it would keep every later data directory from starting. Throws COMPUTE_BAD_SETTINGS,
   * COMPUTE_CUSTOM_RMGR, COMPUTE_STORE_FILE.
   */
  sync(): Promise<void> {
    const { install, dataDir, warnings } = this.options;
    return (this.syncing = this.syncing
      .catch(() => undefined)
      .then(() => this.syncNow())
      .then(() => warnings.updateFallback(install, dataDir)));
  }

  /**
   * Stores the file that ALTER SYSTEM is about to write, and before it the files that it names, which may be
   * as new. Throws COMPUTE_STORE_FILE, COMPUTE_BAD_SETTINGS, COMPUTE_CUSTOM_RMGR.
   */
  async alter(name: string, content: Buffer): Promise<void> {
    const { dataDir, settings, root, warnings } = this.options;
    const before = (await readInside(dataDir, name)) ?? '';
    // PostgreSQL has made the new file from the old one, so it would lack all earlier settings.
    if (before.length === 0) this.refuseLost([name]);
    await this.refuseAltered(content.toString(), before.toString());
    this.outgoing = digest(before);
    const { files } = await namedFiles(dataDir, settings, root, content.toString());
    await this.storeNamed(this.namedForVolume(files));
    const [volume, started] = [this.texts.get(name), warnings.rewritten.get(name)];
    if (volume === undefined || !started) return this.store(name, content);
    const wanted = Buffer.from(withLeftOut(volume, started.toString(), content.toString()));
    if (wanted.equals(content)) return this.store(name, content);
    await this.storeBegun(name, wanted);
    warnings.rewritten.set(name, content);
    await this.saveBaseline();
  }

  /**
   * Returns once the file, as PostgreSQL is to use it from now on, is durable in the volume. Throws
   * COMPUTE_STORE_FILE.
   */
  async store(name: string, content: Buffer): Promise<void> {
    await this.storeAs(name, digest(content), content);
    const { warnings } = this.options;
    if (warnings.rewritten.delete(name)) warnings.dropIgnored();
    await this.saveBaseline();
  }

  /**
   * As store(), for a file that this start began with, or would have begun with, had PostgreSQL started with
   * it. Throws COMPUTE_STORE_FILE.
   */
  async storeBegun(name: string, content: Buffer): Promise<void> {
    await this.storeAs(name, digest(content), content);
    await this.saveBaseline();
  }

  /** Whether the volume has a file of this name. */
  has(name: string): boolean {
    return this.stored.has(name);
  }

  /** Ends the polling and our sessions, also those that wait. Safe to repeat. */
  async close(): Promise<void> {
    this.cancelCheck?.();
    this.isClosed = true;
    await this.sessions.close();
    await this.storing;
    await this.noting;
  }

  /** `names`: files that are missing or empty. */
  private refuseLost(names: readonly string[]): void {
    const lost = names.find(
      (name) => (this.stored.get(name) ?? digest('')) !== digest('') && !this.isKnown(name, Buffer.alloc(0)),
    );
    if (lost === undefined) return;
    throw new DbError('COMPUTE_BAD_SETTINGS', `"${lost}" is missing or empty`, {
      reaction: 'usage',
      hint: "Put it back, or restart the compute to get the volume's. To clear a file, leave a comment in it.",
    });
  }

  private setOwn(own: readonly OwnFile[]): void {
    this.own = own;
    this.options.warnings.ownFiles = own.map(({ name }) => name);
  }

  private forVolume({ config, named }: SettingsOnDisk): SettingsOnDisk {
    return {
      config: configForVolume(config, this.own),
      named: { ...named, files: this.namedForVolume(named.files) },
    };
  }

  private namedForVolume(files: readonly NamedFile[]): readonly NamedFile[] {
    return namedForVolume(
      files,
      this.own,
      this.named,
      (name) => !existsSync(path.join(this.options.dataDir, name)),
    );
  }

  private async refuseAltered(text: string, before: string): Promise<void> {
    const { install, dataDir, settings } = this.options;
    refuseWithoutEffect(text, before, settings);
    const [libraries, former] = [text, before].map(
      (one) => confEntries(one).findLast(({ name }) => name === PRELOAD)?.value,
    );
    if (libraries !== undefined && libraries !== former)
      await refuseCustomRmgrs({ install, dataDir, settings: { ...settings, [PRELOAD]: libraries } });
  }

  private async storeNamed(files: readonly NamedFile[]): Promise<void> {
    if (this.isOther(digest(listed(files)))) await this.storeBundles(files);
  }

  private async storeBundles(files: readonly NamedFile[]): Promise<void> {
    const bundle = digest(listed(files));
    for (const { name, content } of await packNamed(this.options.secret, files))
      await this.storeAs(name, name === NAMED_FILES ? bundle : digest(content), content);
    this.named = files;
    await this.saveBaseline();
  }

  /**
   * Records for the next start which contents are not edits, as in isKnown(). A failure, for example on a
   * full disk, does not undo the store: with an old baseline that start at worst doubts an edit instead of
   * applying it.
   */
  private saveBaseline(): Promise<void> {
    const { dataDir, warnings, log } = this.options;
    const known: KnownContent[] = [
      ...[...this.stored].filter(([name]) => (CONFIG_FILES as readonly string[]).includes(name)),
      ...knownContents([...warnings.rewritten].map(([name, content]) => ({ name, content }))),
      ...knownContents(this.named),
    ];
    if (this.outgoing !== '') known.push([ALTERED_FILE, this.outgoing]);
    const own = ownContents(this.own);
    return (this.noting = this.noting
      .then(() => writeBaseline(dataDir, { role: 'primary', known, own }, { isDurable: own.length > 0 }))
      .catch((err: unknown) =>
        log.warn({ err: errorMessage(err) }, 'the baseline of the settings files could not be written'),
      ));
  }

  private async check(): Promise<void> {
    const { log, warnings } = this.options;
    try {
      if (this.appearance() !== this.seen) await this.sync();
    } catch (err) {
      const why = errorMessage(err);
      // Without a write quorum, say: the next check tries again.
      if (isDbError(err) && err.reaction === 'retry') this.seen = '';
      if (!this.isClosed && warnings.set('unstored', `changed settings are not in the volume: ${why}`))
        log.error({ err: why }, 'a changed settings file could not be stored in the volume');
    }
    this.checkSoon();
  }

  private checkSoon(): void {
    if (!this.isClosed) this.cancelCheck = HOST_CLOCK.atTick(CHECK_MS, () => void this.check());
  }

  /** Synchronous, because waking a thread of the pool costs more than these few calls do. */
  private appearance(): string {
    return [...CONFIG_FILES, ...this.looked]
      .map((name) => {
        try {
          const s = statSync(path.join(this.options.dataDir, name), { throwIfNoEntry: false });
          return s ? `${s.ino} ${s.size} ${s.mtimeMs} ${s.ctimeMs}` : '-'; // it may come later
        } catch (err) {
          return errorMessage(err); // reading the file reports it
        }
      })
      .join();
  }

  private async syncNow(): Promise<void> {
    const { warnings } = this.options;
    const read = await this.read();
    const { found, all, changed, isNew } = read;
    this.refuseLost(
      CONFIG_FILES.filter((name) => !found.config.some((file) => file.name === name && !isEmptied(file))),
    );
    if (all === this.judged && changed.length === 0) {
      warnings.set('unstored', null); // a bad edit may have been reverted
      return;
    }
    const { files } = found.named;
    try {
      refuseOtherRules(found.named.values, this.valuesAtStart);
      if (await this.isGood(found, changed.length > 0, isNew)) warnings.set('next', null);
    } catch (err) {
      await this.storeRules(read).catch(ignoring('COMPUTE_BAD_SETTINGS', 'COMPUTE_CUSTOM_RMGR'));
      throw err;
    }
    if (isNew) await this.storeNamed(files);
    for (const { name, content } of changed) await this.store(name, content);
    warnings.set('unstored', null);
    this.judged = all;
  }

  /** PostgreSQL loads good access rules in spite of an error in the settings, so the next primary must have them too. */
  private async storeRules({ found, changed, isNew }: Read): Promise<void> {
    const { install, dataDir, settings } = this.options;
    const rules = changed.filter(({ name }) => !isConf(name));
    if (rules.length === 0 && !isNew) return;
    const { ofAccess, files } = found.named;
    const isOfRules = ({ name }: NamedFile): boolean =>
      ofAccess.includes(name) || ofAccess.includes(path.dirname(name));
    const named = [...this.named.filter((file) => !isOfRules(file)), ...files.filter(isOfRules)];
    const config = found.config.map(({ name, content }) => ({
      name,
      content: isConf(name) ? Buffer.from(this.texts.get(name) ?? '') : content,
    }));
    const server = { install, dataDir, settings, beside: true };
    await checkSettings(server, { config, named: { ...found.named, files: named } });
    await this.storeNamed(named.sort((a, b) => (a.name < b.name ? -1 : 1)));
    for (const { name, content } of rules) await this.store(name, content);
  }

  private async read(): Promise<Read> {
    const { dataDir, settings, root, warnings, log } = this.options;
    this.seen = this.appearance();
    const onDisk = await readSettings(dataDir, settings, root);
    this.setOwn(stillOwn(this.own, await readEach(dataDir, warnings.ownFiles)));
    const found = this.forVolume(onDisk);
    const { config, named } = found;
    if (named.looked.join() !== this.looked.join()) {
      this.looked = named.looked;
      this.seen = this.appearance();
    }
    const altered = config.find(({ name }) => name === ALTERED_FILE);
    if (altered && this.outgoing !== '' && digest(altered.content) !== this.outgoing) {
      this.outgoing = '';
      await this.saveBaseline();
    }
    const inVain = withoutEffect(named.values, settings);
    if (warnings.set('fixed', inVain) && inVain !== null)
      log.warn({ code: 'COMPUTE_SETTINGS_IGNORED' }, inVain);
    const bundle = digest(listed(named.files));
    return {
      found,
      all: digest(listed([...config, ...named.files])),
      changed: config.filter(({ name, content }) => !this.isKnown(name, content)),
      isNew: this.isOther(bundle),
    };
  }

  private isOther(bundle: string): boolean {
    return bundle !== (this.stored.get(NAMED_FILES) ?? digest(listed([])));
  }

  /**
   * Whether the content need not be stored: the volume has it, or a newer one already, or a start has made it
   * from the volume's file.
   */
  private isKnown(name: string, content: Buffer): boolean {
    const key = digest(content);
    return (
      this.stored.get(name) === key ||
      (name === ALTERED_FILE && this.outgoing === key) ||
      (this.options.warnings.rewritten.get(name)?.equals(content) ?? false)
    );
  }

  /**
   * Asks PostgreSQL whether it could start with the files. The values of ALTER SYSTEM are in the volume
   * already, since PostgreSQL took them: when they keep it from starting, that is reported, and does not
   * block other changes. Throws COMPUTE_BAD_SETTINGS, COMPUTE_CUSTOM_RMGR.
   */
  private async isGood(found: SettingsOnDisk, changed: boolean, isNew: boolean): Promise<boolean> {
    const { install, dataDir, settings, warnings, log } = this.options;
    const server = { install, dataDir, settings, beside: true };
    try {
      await checkSettings(server, found);
      return true;
    } catch (err) {
      if (isNew) throw err;
      if (changed) {
        const altered = found.config.find(({ name }) => name === ALTERED_FILE);
        if (!altered || !this.isKnown(ALTERED_FILE, altered.content)) throw err;
        await checkSettings(server, { ...found, config: found.config.filter((file) => file !== altered) });
      }
      const why = errorMessage(err);
      warnings.set('next', `PostgreSQL would not start with what ALTER SYSTEM has set: ${why}`);
      log.warn(
        { err: why },
        'PostgreSQL would not start with what ALTER SYSTEM has set; the next start goes without',
      );
      return false;
    }
  }

  private storeAs(name: string, key: string, content: Buffer): Promise<void> {
    const work = this.storing.then(async () => {
      if (this.stored.get(name) !== key) await this.storeNow(name, key, content);
    });
    this.storing = work.catch(() => undefined); // the caller gets the rejection; later stores must still run
    return work;
  }

  private async storeNow(name: string, key: string, content: Buffer): Promise<void> {
    if (isConf(name)) refuseNewInFile(content.toString(), this.texts.get(name) ?? '');
    if (content.length > CONFIG_FILE_BYTES_MAX)
      throw new DbError(
        'COMPUTE_STORE_FILE',
        `"${name}" has ${content.length} bytes; a settings file may have ${CONFIG_FILE_BYTES_MAX}`,
      );
    const { put, secret } = this.options;
    try {
      if (put) await put(name, content);
      else
        await this.sessions.logMessage(
          FILE_MESSAGE_PREFIX,
          encodeFileMessage(secret, name, content, Date.now()),
        );
    } catch (cause) {
      throw new DbError(
        'COMPUTE_STORE_FILE',
        `could not store "${name}" in the volume: ${errorMessage(cause)}`,
        { reaction: 'retry', cause },
      );
    }
    this.stored.set(name, key);
    if (isConf(name)) this.texts.set(name, content.toString());
    this.options.log.info({ file: name, bytes: content.length }, 'settings file stored in the volume');
  }
}
