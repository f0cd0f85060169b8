// Runs the scenario in a process: `node main.mjs URL BUCKET FRONT`. The process has to end by itself.

import { argv } from "node:process"
import { scenario } from "./scenario.mjs"

console.log(JSON.stringify(await scenario(argv[2], argv[3], argv[4])))
