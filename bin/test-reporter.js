/** Mocha's usual report, with each failure's message at once: a long run may be ended before its summary. */
import Mocha from 'mocha';

export default class Reporter extends Mocha.reporters.Spec {
  constructor(runner, options) {
    super(runner, options);
    runner.on(Mocha.Runner.constants.EVENT_TEST_FAIL, (_test, err) => console.log(err.stack ?? err.message));
  }
}
