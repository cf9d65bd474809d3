/** The types of an experiment's charts. */

export interface Axis {
  readonly title: string;
  /** "ms", "MB"; empty for a plain number or for names. */
  readonly unit: string;
  /** Default: linear. */
  readonly scale?: 'linear' | 'log';
}

/** One chart: a figure of all points, plotted against their x. */
export interface Chart {
  /** The question that it answers. */
  readonly title: string;
  /**
   * The figure that it shows, by its name in `Figures`; or several figures with the same unit, each with its
   * label. Points without it are left out.
   */
  readonly value: string | Readonly<Record<string, string>>;
  /** Lines need numbers as x. */
  readonly kind: 'lines' | 'bars';
  readonly x: Axis;
  readonly y: Axis;
  /** The series to show, in this order. Default: all that have the figure. */
  readonly series?: readonly string[];
}
