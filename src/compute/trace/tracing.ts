/** Connects the parts of a compute, which come and go with PostgreSQL, with the trace that is being recorded. */
import type { LibraryEvents } from './library-events.js';
import type { Recorder } from './recorder.js';

export class Tracing {
  /** Null while no trace is recorded. That is all that the paths of reads and commits test. */
  recorder: Recorder | null = null;
  /** That of the last run of PostgreSQL. */
  library: LibraryEvents | null = null;

  /** Throws the errors of the file system, like record(). */
  attach(library: LibraryEvents): void {
    this.library = library;
    if (!this.recorder) return;
    this.recorder.restarted();
    library.sampleFor(this.recorder);
  }

  record(recorder: Recorder | null): void {
    this.recorder = recorder;
    this.library?.sampleFor(recorder);
  }
}
