/** The TypeScript worker of bench.py. Its argument is the category. */

const category = process.argv[2];
const store = require("@annal/client").connect();

const handle = ({ stream }) => ({ stream: `Out-${stream}`, type: `${category}Done` });
store.onTimer(category, handle, { concurrency: 4, batch: 100 });
store.run();
