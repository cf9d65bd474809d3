/**
 * Measures for how long each member has been dead, as one node sees it. Only time that this node has witnessed counts.
 * While it was down, frozen or cut off, the others may have been well, and it must not replace them when it is back.
 */
export class DeadTime {
  private deadMs = new Map<string, number>();
  private observedMs: number | null = null;

  /** `stepMsMax`: a longer pause between two observations means that this node was not running. */
  constructor(private readonly stepMsMax: number) {}

  /** `dead`: the members that gossip has given up on. `isInTouch`: this node reaches a quorum of the voters. */
  observe(nowMs: number, dead: readonly string[], isInTouch: boolean): void {
    const stepMs = isInTouch ? Math.min(nowMs - (this.observedMs ?? nowMs), this.stepMsMax) : 0;
    this.observedMs = isInTouch ? nowMs : null;
    this.deadMs = new Map(dead.map((id) => [id, (this.deadMs.get(id) ?? -stepMs) + stepMs]));
  }

  /** 0 if it is not dead. */
  of(id: string): number {
    return this.deadMs.get(id) ?? 0;
  }
}
