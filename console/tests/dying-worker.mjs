// A worker of the pool `demo/mailer` whose process is killed in its first handler.

import { Headwater } from "headwater-client"

const pool = new Headwater(process.argv[2]).bucket("demo").subscription("mailer")
await pool.work(() => process.kill(process.pid, "SIGKILL"), { concurrency: 10 })
