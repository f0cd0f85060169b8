"""Subscriptions, and the workers and webhooks that process their wakes."""
