import { runScenarios } from "../clients.mjs"

await runScenarios("console")
