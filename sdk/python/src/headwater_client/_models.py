"""Pydantic models and dataclasses as JSON values. The package does not import Pydantic."""

import json
from dataclasses import fields, is_dataclass
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID


def json_value_of(model: Any) -> object:
    """The `default` of a JSON encoder."""
    if hasattr(type(model), "model_dump"):
        # `model_validate` expects the aliases.
        return model.model_dump(mode="json", by_alias=True)
    if is_dataclass(type(model)):
        members = {field.name: getattr(model, field.name) for field in fields(model)}
        return json.loads(json.dumps(members, default=_field_value))
    raise TypeError(f"Object of type {type(model).__name__} is not JSON serializable")


def _field_value(value: object) -> object:
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, date | time):
        return value.isoformat()
    return str(value) if isinstance(value, UUID | Decimal) else json_value_of(value)
