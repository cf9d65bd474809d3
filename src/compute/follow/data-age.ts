/** Measures how far a volume is behind the server that it follows, as a time. */
import type { Lsn } from '../../engine/lsn.js';

/** The most samples that wait for a commit. Further ones replace the newest. */
const SAMPLES_MAX = 1024;
/** A source that has not been heard for this long may have written since. It is asked each second. */
const HEARD_MS = 2500;

/** All times are in milliseconds since 1970. */
export class DataAge {
  private readonly samples: { end: Lsn; asOfMs: number }[] = [];
  /** When the source last showed that it had no more WAL; 0: it has more, or is not connected. */
  private completeAtMs = 0;

  /** `asOfMs`: the volume has all that the source had committed at this time. */
  constructor(private asOfMs: number) {}

  /** The source has sent all its WAL, of which the whole records end at `end`. */
  complete(end: Lsn, nowMs: number): void {
    this.received(end, nowMs, nowMs);
    this.completeAtMs = nowMs;
  }

  /** The WAL up to `end` was received, and the source has more. `commitTimeMs`: of its newest commit. */
  received(end: Lsn, commitTimeMs: number, nowMs: number): void {
    if (this.ms(nowMs) === 0) this.asOfMs = nowMs;
    this.completeAtMs = 0;
    if (this.samples.length >= SAMPLES_MAX) this.samples.pop();
    this.samples.push({ end, asOfMs: Math.min(commitTimeMs, nowMs) });
  }

  committed(upTo: Lsn): void {
    while (this.samples.length > 0 && this.samples[0]!.end <= upTo)
      this.asOfMs = Math.max(this.asOfMs, this.samples.shift()!.asOfMs);
  }

  disconnected(): void {
    this.completeAtMs = 0;
  }

  /** 0 while the volume has all of the source's WAL. */
  ms(nowMs: number): number {
    const isCurrent = this.samples.length === 0 && nowMs - this.completeAtMs < HEARD_MS;
    return isCurrent ? 0 : Math.max(0, nowMs - this.asOfMs);
  }
}
