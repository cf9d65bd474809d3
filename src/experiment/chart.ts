/** The types of an experiment's charts. */

export interface Axis {
  readonly title: string;
  /** "ms", "MB"; empty for a plain number or for names. */
  readonly unit: string;
  /** Default: linear. A logarithmic axis needs values above zero. */
  readonly scale?: 'linear' | 'log';
}

/** One chart: a figure of all points. */
export interface Chart {
  /** The question that it answers. */
  readonly title: string;
  /**
   * The figure that it shows, by its name in a `Round`; or several figures with the same unit, as label and
   * name. Points without it are left out.
   */
  readonly value: string | Readonly<Record<string, string>>;
  /**
   * - `lines`: numbers against the points' x, which must be numbers.
   * - `bars`: numbers, with a group of bars for each x.
   * - `stacked`: a bar for each point, in which the figures of `value` lie on top of each other.
   * - `cdf`: a curve for each point's `Distribution`. The x axis has its values, and the y axis the share of
   *   values up to each: from 0 to 1, or to 100 if its unit is "%".
   * - `tail`: like `cdf`, with the share of values from each on. A logarithmic y axis then shows the rare ones.
   * - `timeline`: a curve for each point's `Timeline`. The x axis has the seconds.
   */
  readonly kind: 'lines' | 'bars' | 'stacked' | 'cdf' | 'tail' | 'timeline';
  readonly x: Axis;
  readonly y: Axis;
  /** The series to show, in this order. Default: all that have the figure. */
  readonly series?: readonly string[];
  /**
   * A series by whose median at the same x all values are divided. The chart gets a line at 1. For `lines`,
   * `bars` and `stacked`.
   */
  readonly baseline?: string;
}
