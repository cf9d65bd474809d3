/** The size of a step that reads the store on the node's thread. It shrinks while the disk makes steps take long. */

/** A longer step delays appends and heartbeats noticeably. */
const STEP_MS_MAX = 8;

export class StepSize {
  size: number;

  constructor(
    private readonly min: number,
    private readonly max: number,
  ) {
    this.size = min;
  }

  took(ms: number): void {
    const fitting = Math.floor(this.size * Math.min(2, STEP_MS_MAX / Math.max(ms, 1)));
    this.size = Math.max(this.min, Math.min(this.max, fitting));
  }
}
