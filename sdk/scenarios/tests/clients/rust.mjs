import { runScenarios } from "../clients.mjs"

await runScenarios("rust")
