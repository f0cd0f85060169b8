/** Few pages need more than the routes of streams, so the code for the others loads on demand. */

import { onDemand } from "../on-demand.js"

export const loadManagement = onDemand(() => import("./requests.js"))
