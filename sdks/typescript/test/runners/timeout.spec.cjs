const { withTestServer } = require("muster-jobs/testing");

const hang = withTestServer(() => new Promise(() => {}));
test("a test that never ends", hang, 100);
