// The driver for sdk/scenarios, whose README describes the lines that it reads and writes.

import { forEachRequest, print } from "../../scenarios/tests/drivers/serve.mjs"
import { run } from "./operations.mjs"

await forEachRequest((request) => run(request, print))
process.exit()
