import { runScenarios } from "../clients.mjs"

await runScenarios("chromium")
