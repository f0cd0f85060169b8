import { runScenarios } from "../clients.mjs"

await runScenarios("python-async")
