"""The backend of the guide for Pydantic AI, with endpoints for the tests. It prints its port."""

import re
import socket
import sys
from pathlib import Path
from types import ModuleType
from unittest.mock import AsyncMock

import uvicorn
from fastapi import Request
from headwater_client.ai import repair_messages
from pydantic_ai.ui.vercel_ai import VercelAIAdapter

GUIDE = Path(__file__).parents[2] / "docs/guides/ai-answers.md"
(code,) = re.findall(r"^```python\n(.*?)^```$", GUIDE.read_text(), re.M | re.S)
sys.modules["auth"] = ModuleType("auth")
vars(sys.modules["auth"]).update(authorize=AsyncMock())
exec(code, guide := {})
app = guide["app"]


class TrustingAdapter(VercelAIAdapter):
    """Keeps the ids of items, like a backend that passes stored messages as `message_history`."""

    def sanitize_messages(self, messages, **_):
        return list(messages)


@app.post("/model")
async def set_model(request: Request):
    guide["agent"].model, keeps_ids = await request.json()
    guide["VercelAIAdapter"] = TrustingAdapter if keeps_ids else VercelAIAdapter


@app.post("/load")
async def load(request: Request):
    return await guide["chats"].load(await request.json())


@app.post("/repair")
async def repair(request: Request):
    return repair_messages(await request.json())


listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
uvicorn.Server(uvicorn.Config(app, log_level="error", timeout_keep_alive=600)).run([listener])
